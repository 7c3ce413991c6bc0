"""Expanding the templates and lists of an MPD."""

import pytest

from rota.runners.media.playlists import dash
from rota.runners.media.playlists.model import InvalidPlaylist, Segment

NUMBERED = '<SegmentTemplate media="$Number$" duration="4"/>'


def period(inner, *, shared="", group='contentType="video"', attributes=""):
    representation = f'<Representation id="hd" bandwidth="9">{inner}</Representation>'
    return f"<Period {attributes}><AdaptationSet {group}>{shared}{representation}</AdaptationSet></Period>"


def read(periods, duration="PT10S"):
    return dash.read(f'<MPD mediaPresentationDuration="{duration}">{periods}</MPD>')


@pytest.mark.parametrize(
    ("group", "optional", "is_film"),
    [
        ('contentType="video"', [False, False, True], True),
        ('mimeType="audio/mp4"', [False, True, True], True),
        ('contentType="text" mimeType="video/mp4"', [False, False, True], False),
    ],
)
def test_without_a_timeline_the_last_picture_and_all_sound_but_the_first_are_optional(group, optional, is_film):
    [rendition] = read(period(NUMBERED, group=group)).renditions
    assert [segment.is_optional for segment in rendition.parts[0]] == optional
    assert (rendition.is_film, rendition.stated_s) == (is_film, None)


def test_a_single_segment_is_required():
    assert read(period(NUMBERED), "PT4S").renditions[0].parts == ((Segment("1"),),)


def test_a_template_inherits_the_attributes_that_it_lacks():
    own = '<SegmentTemplate media="$Bandwidth$$$-$Number%03d$" startNumber="0"/>'
    assert read(period(own, shared=NUMBERED)).uris() == ["9$-000", "9$-001", "9$-002"]


def test_a_negative_repeat_count_fills_the_period():
    timeline = '<SegmentTimeline><S t="100" d="2"/><S d="3" r="-1"/></SegmentTimeline>'
    playlist = read(period(f'<SegmentTemplate media="$Time$">{timeline}</SegmentTemplate>'))
    assert (playlist.uris(), playlist.renditions[0].stated_s) == (["100", "102", "105", "108"], 11)


def test_the_byte_ranges_of_a_list_include_their_last_byte():
    listed = '<Initialization range="0-9"/><SegmentURL mediaRange="10-29"/><SegmentURL media="b.m4s"/>'
    [rendition] = read(period(f"<BaseURL>v/a.mp4</BaseURL><SegmentList>{listed}</SegmentList>")).renditions
    assert rendition.parts == (
        (Segment("v/a.mp4", (0, 10), is_header=True), Segment("v/a.mp4", (10, 20)), Segment("v/b.m4s")),
    )


@pytest.mark.parametrize(("own", "uri"), [("a.mp4", "v/a.mp4"), ("/a.mp4", "/a.mp4")])
def test_a_single_file_is_named_by_the_base_urls(own, uri):
    assert read(period(f"<BaseURL> {own} </BaseURL>", shared="<BaseURL>v/</BaseURL>")).uris() == [uri]


def test_the_renditions_of_several_periods_are_opaque_and_state_the_whole_duration():
    playlist = read(period(NUMBERED, attributes='duration="PT5S"') * 2)
    assert [(len(one.parts[0]), one.stated_s, one.is_opaque) for one in playlist.renditions] == [(2, 10, True)] * 2


def test_a_duration_may_have_days_hours_minutes_and_seconds():
    assert read(period(""), "P0Y0M1DT2H3M4.5S").ends_at_s == 86_400 + 7200 + 180 + 4.5


@pytest.mark.parametrize(
    ("periods", "duration", "reason"),
    [
        ("<Period/>", "PT1S", "lists no segments"),
        (period(""), "P1M", "the duration 'P1M'"),
        (period(NUMBERED.replace("Number", "Time")), "PT1S", "not a valid MPD"),
        (period(NUMBERED.replace('"4"', '"0"')), "PT1S", "not a valid MPD"),
    ],
)
def test_an_mpd_that_cannot_be_expanded_is_invalid(periods, duration, reason):
    with pytest.raises(InvalidPlaylist, match=reason):
        read(periods, duration)


def test_all_renditions_share_the_limit_of_segments(monkeypatch):
    monkeypatch.setattr(dash, "SEGMENTS_MAX", 6)
    assert len(read(period(NUMBERED) * 2).uris()) == 6
    with pytest.raises(InvalidPlaylist, match="more than 6 segments"):
        read(period(NUMBERED) * 2 + period(""))


def test_files_are_renamed_but_folders_are_not():
    text = "<BaseURL>v/</BaseURL><BaseURL>a.mp4</BaseURL><a sourceURL='i.mp4' mediaRange='b'/>"
    assert dash.renamed(text, str.upper) == text.replace("a.mp4", "A.MP4").replace("i.mp4", "I.MP4")

"""Validates an ffprobe command line: one input, the sections to show, and the output format."""

import re
from collections.abc import Mapping, Sequence

from rota.errors import ArgvNotAllowed
from rota.runners.argv.advice import for_codec, for_option
from rota.runners.argv.files import STANDARD_OUTPUT, FileAccess
from rota.runners.argv.inputs import pinned_input
from rota.runners.argv.syntax.commandline import split_option
from rota.runners.argv.tables.codecs import DECODERS
from rota.runners.argv.tables.options import RULES
from rota.runners.argv.tables.words import words
from rota.runners.argv.values import check_value

_SWITCHES = words("""
    hide_banner unit prefix byte_binary_prefix sexagesimal pretty show_data show_error show_format show_frames
    show_packets show_programs show_streams show_stream_groups show_chapters show_program_version
    show_library_versions show_versions show_pixel_formats show_private_data private count_frames count_packets
    bitexact find_stream_info analyze_frames sections
    """)
_NO_INPUT_NEEDED = words("show_program_version show_library_versions show_versions show_pixel_formats sections")
"""Options that describe the program itself, and so need no input."""

_NEGATED = words("""
    hide_banner unit prefix byte_binary_prefix sexagesimal show_data show_private_data private count_frames
    count_packets bitexact find_stream_info analyze_frames
    """)

_VALUES: Mapping[str, re.Pattern[str]] = {
    "v": re.compile(r"[a-z0-9+-]+"),
    "loglevel": re.compile(r"[a-z0-9+-]+"),
    "select_streams": re.compile(r"[^\x00-\x1f]*"),
    "show_entries": re.compile(r"[^/\x00-\x08\x0e-\x1f]+"),
    "show_log": re.compile(r"\w+"),
    "show_data_hash": re.compile(r"\w+(?:/\d+)?"),
    "data_dump_format": re.compile(r"\w+"),
    "show_optional_fields": re.compile(r"-?\w+"),
    "read_intervals": re.compile(r"[\d:.+%#,mus-]*"),
    "print_filename": re.compile(r"[^\x00-\x1f]+"),
    "threads": re.compile(r"\d+|auto"),
    "cpuflags": re.compile(r"[\w.+-]+"),
    "cpucount": re.compile(r"-?\d+"),
}
_WRITER = re.compile(r"(?:default|compact|csv|flat|ini|json|xml|mermaid|mermaidhtml)(?:=[^\x00-\x08\x0e-\x1f]*)?")


def compile_ffprobe(argv: Sequence[str], access: FileAccess) -> list[str]:
    """Validates an ffprobe command line and returns the arguments to run instead.

    Args:
        argv: The arguments, without the program name.
        access: Records the files that the command names.

    Raises:
        ArgvNotAllowed: The command line is rejected.
    """
    out: list[str] = []
    names: list[tuple[str, str]] = []
    requested_format: str | None = None
    pattern_type: str | None = None
    index = 0
    while index < len(argv):
        element = argv[index]
        index += 1
        if not element.startswith("-") or element == "-":
            names.append((repr(element[:80]), element))
            continue
        name, specifier = split_option(element)
        if not specifier and (name in _SWITCHES or (name.startswith("no") and name[2:] in _NEGATED)):
            out.append("-" + name)
            continue
        if index >= len(argv):
            raise ArgvNotAllowed(element[:60], "its value is missing, or the option is not allowed")
        value = argv[index]
        index += 1
        if name == "i" and not specifier:
            names.append((f"-i {value[:80]!r}", value))
        elif name == "f" and not specifier:
            requested_format = value
        elif name == "pattern_type":
            pattern_type = value
        else:
            out += _option(name, specifier, value, access)
    if len(names) != 1:
        if names:
            for argument, input_name in names:
                access.resolve(argument, input_name)
            raise ArgvNotAllowed(names[1][0], "ffprobe reads one input")
        if _NO_INPUT_NEEDED & {option.removeprefix("-") for option in out}:
            return out
        raise ArgvNotAllowed("the command line", "there is no input")
    pins, path = pinned_input(
        names[0][1], argument=names[0][0], requested_format=requested_format, pattern_type=pattern_type, access=access
    )
    return [*out, *pins, "-i", path]


def _option(name: str, specifier: str, value: str, access: FileAccess) -> list[str]:
    argument = "-" + name + (f":{specifier}" if specifier else "")
    if not specifier and name in _VALUES:
        if not _VALUES[name].fullmatch(value):
            raise ArgvNotAllowed(argument, f"the value {value[:60]!r} is not allowed")
        return [argument, value]
    if not specifier and name in {"of", "print_format", "output_format"}:
        if not _WRITER.fullmatch(value):
            raise ArgvNotAllowed(argument, f"the writer {value[:60]!r} is not allowed")
        return [argument, value]
    if not specifier and name == "o":
        return [] if value in STANDARD_OUTPUT else [argument, "./" + access.write(argument, value)]
    if name in {"codec", "c", "vcodec", "acodec", "scodec"}:
        if value not in DECODERS:
            raise ArgvNotAllowed(f"{argument} {value[:40]}", for_codec(value, encoder=False))
        return [argument, value]
    if name == "safe" and value in {"0", "1", "-1"}:
        return []
    rule = RULES.get(name)
    if rule is not None and rule.value == "hwaccel":
        # ffprobe has no such option. It always decodes in software, which is what `auto` would fall back to.
        check_value(rule.value, value, argument=argument)
        return []
    if rule is None or "input" not in rule.places or rule.value not in {"plain", "number", "text", "word", "charset"}:
        raise ArgvNotAllowed(argument, for_option(name, [*_SWITCHES, *_VALUES]))
    return [argument, check_value(rule.value, value, argument=argument)]

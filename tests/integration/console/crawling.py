"""Reads all pages and GET routes of a console that has the data of `history`."""

import html
import re

from tests.integration.console.routes import GET_PATHS, filled_in
from tests.integration.console.sites import PREFIX

LINKS_PER_SHAPE = 2
"""How many links to follow among those that differ only in their values."""


def shape_of(link):
    """Drops ids and values. The Overview links to every combination of its parameters, so only the first counts."""
    return re.sub(r"=[^&]*|[0-9a-f-]{16,}", "", re.sub(r"(/\?\w+).*", r"\1", link))


async def crawl(client, things, links_per_shape=LINKS_PER_SHAPE):
    """Gets every route with these values, and follows the pages' links. Returns the successful responses by URL."""
    pending = [url for path in GET_PATHS for url in filled_in(path, things)]
    found, shapes = {}, {}
    while pending:
        url = pending.pop()
        response = await client.get(url, follow_redirects=True)
        assert response.status_code < 500, url
        if response.status_code != 200:
            continue
        found[url] = response
        for link in map(html.unescape, re.findall(r'<a [^>]*href="([^"#]+)', response.text)):
            assert link.startswith(PREFIX), f"{url} links to {link}"
            followed = shapes.setdefault(shape_of(link), set())
            if link not in followed and len(followed) < links_per_shape:
                followed.add(link)
                pending.append(link.removeprefix(PREFIX))
    return found


def containing(responses, *texts):
    return {url: text for url, response in responses.items() for text in texts if text in response.text}

"""The labels and the layout of the graph of related jobs."""

from itertools import combinations

import pytest

from rota.console.job_graph import LABEL_WIDTH_MAX, NODE_HEIGHT, NODE_WIDTH, Node, in_columns, in_rows


def test_a_long_title_keeps_both_ends():
    label = Node("shop.tasks." + "x" * 100 + ".send", "").label
    assert label.startswith("shop.tasks.") and label.endswith(".send") and len(label) == LABEL_WIDTH_MAX
    assert len(Node("映" * 20, "").label) <= LABEL_WIDTH_MAX / 2


@pytest.mark.parametrize("layout", [in_columns, in_rows])
@pytest.mark.parametrize(("before", "after"), [(0, 1), (1, 0), (1, 1), (2, 9)])
def test_nodes_do_not_overlap_and_each_has_an_edge(layout, before, after):
    node = Node("job", "")
    graph = layout([node] * before, node, [node] * after)
    corners = [(x, y) for x, y, _ in graph.nodes]
    assert len(graph.edges) == len(corners) - 1 == before + after
    assert all(0 <= x <= graph.width - NODE_WIDTH and 0 <= y <= graph.height - NODE_HEIGHT for x, y in corners)
    assert all(abs(a[0] - b[0]) > NODE_WIDTH or abs(a[1] - b[1]) > NODE_HEIGHT for a, b in combinations(corners, 2))

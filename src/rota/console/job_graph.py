"""Lays out a job and its related jobs as a graph: from left to right, or from top to bottom for a phone."""

import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

NODE_WIDTH: Final = 250
NODE_HEIGHT: Final = 48
ROW_HEIGHT: Final = NODE_HEIGHT + 10
EDGE_WIDTH: Final = 80
"""The room for the arrows between two columns."""
INDENT: Final = 32
"""The room for the arrows beside a stack of nodes."""
LABEL_WIDTH_MAX: Final = 30
"""How many characters of the monospaced font fit into a node. SVG text does not wrap."""


@dataclass(frozen=True, slots=True)
class Node:
    """A job, or a group of jobs.

    Attributes:
        title: Its first line, which is cut to fit.
        note: Its second line.
        state: The state of its jobs, which selects its colour.
        path: The page that it links to.
        is_group: Whether it stands for several jobs.
        is_current: Whether it is the job whose graph this is.
    """

    title: str
    note: str
    state: str | None = None
    path: str | None = None
    is_group: bool = False
    is_current: bool = False

    @property
    def label(self) -> str:
        """As much of the title as fits. The middle is left out, because names often differ only at their end."""
        is_wide = any(unicodedata.east_asian_width(char) in "WF" for char in self.title)
        length = LABEL_WIDTH_MAX // 2 if is_wide else LABEL_WIDTH_MAX
        if len(self.title) <= length:
            return self.title
        return f"{self.title[: length // 2]}…{self.title[1 - length // 2 :]}"


@dataclass(frozen=True, slots=True)
class Graph:
    """A drawing in pixels. `nodes` have their top left corners, and `edges` are SVG paths that end in an arrow."""

    width: int
    height: int
    nodes: Sequence[tuple[int, int, Node]]
    edges: Sequence[str]


def in_columns(before: Sequence[Node], job: Node, after: Sequence[Node]) -> Graph:
    """Puts the jobs that lead to `job` on its left, and those that follow from it on its right."""
    columns = [column for column in (before, [job], after) if column]
    height = max(map(len, columns)) * ROW_HEIGHT
    nodes, edges = [], []
    for index, column in enumerate(columns):
        x, top = index * (NODE_WIDTH + EDGE_WIDTH), (height - len(column) * ROW_HEIGHT) // 2
        for row, node in enumerate(column):
            middle = top + row * ROW_HEIGHT + ROW_HEIGHT // 2
            nodes.append((x, middle - NODE_HEIGHT // 2, node))
            if column is before:
                edges.append(_curve(x + NODE_WIDTH, middle, height // 2))
            elif column is after:
                edges.append(_curve(x - EDGE_WIDTH, height // 2, middle))
    return Graph(len(columns) * (NODE_WIDTH + EDGE_WIDTH) - EDGE_WIDTH, height, nodes, edges)


def in_rows(before: Sequence[Node], job: Node, after: Sequence[Node]) -> Graph:
    """Puts the jobs that lead to `job` above it, and those that follow from it below it."""
    nodes, edges = [], []
    job_top, line_x = len(before) * ROW_HEIGHT, INDENT // 3
    for row, node in enumerate([*before, job, *after]):
        top = row * ROW_HEIGHT
        nodes.append((0 if top == job_top else INDENT, top, node))
        if top < job_top:
            edges.append(f"M{INDENT} {top + NODE_HEIGHT // 2}H{line_x}V{job_top}m-4-6 4 6 4-6")
        elif top > job_top:
            edges.append(f"M{line_x} {job_top + NODE_HEIGHT}V{top + NODE_HEIGHT // 2}H{INDENT}m-6-4 6 4-6 4")
    return Graph(INDENT + NODE_WIDTH, nodes[-1][1] + NODE_HEIGHT, nodes, edges)


def _curve(x: int, from_y: int, to_y: int) -> str:
    bend = (EDGE_WIDTH - 12) // 2
    return f"M{x} {from_y}C{x + bend} {from_y} {x + bend} {to_y} {x + 2 * bend} {to_y}h12m-6-4 6 4-6 4"

"""Finds Node.js, and copies this machine's programs with their shared libraries into an image's root folder."""

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from rota.errors import RunnerError
from rota.runners.workspaces.image import layout
from rota.runners.workspaces.image.io.commands import QUICK_S, output_of

NODE_MAJOR_MIN: Final = 18
"""Older than the tested version, so that an upgrade of Rota stops no runner that builds its image at start-up."""
INSTALL_NODE: Final = "Install Node.js 26 with npm, such as from nodejs.org."
SYSTEM_PATH: Final = "/usr/bin:/bin"
# Distributions move parts of Node.js and of npm into these folders, and compile the paths into the program.
_SHARED_NODE_FOLDERS: Final = (
    "usr/share/nodejs",
    "usr/lib/nodejs",
    "usr/lib/node_modules/cjs-module-lexer",
    "usr/lib/node_modules/undici",
)
_NPM_UNUSED: Final = shutil.ignore_patterns("man", "npmrc", ".npmrc", "__pycache__")


@dataclass(frozen=True, slots=True)
class Node:
    """An installation of Node.js: its program, and the folder of the npm package."""

    program: Path
    npm: Path


def find_node() -> Node:
    """Returns the Node.js that is on PATH. Raises `RunnerError` if it or npm is missing or too old."""
    node, npm = shutil.which("node"), shutil.which("npm")
    if node is None or npm is None:
        raise RunnerError(f"The image needs {'Node.js' if node is None else 'npm'}, which is missing. {INSTALL_NODE}")
    # A version manager puts a script on PATH, so only Node.js itself knows where it is.
    answer = output_of(node, "-p", "`${process.versions.node} ${process.execPath}`", failure=f"{node} does not run")
    version, _, path = answer.partition(" ")
    if int(version.partition(".")[0]) < NODE_MAJOR_MIN:
        raise RunnerError(f"Node.js {version} is too old for the image. {INSTALL_NODE}")
    program = Path(path).resolve()
    for folder in (Path(npm).resolve().parent.parent, program.parent.parent / "lib/node_modules/npm"):
        if (folder / "bin/npm-cli.js").is_file():
            return Node(program, folder.resolve())
    raise RunnerError(f"Cannot find the npm package that {npm} runs. {INSTALL_NODE}")


class RootFolder:
    """The root folder of an image that is being assembled. Paths given as `str` are absolute paths in the image."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._placed: dict[Path, str] = {}
        self._names: dict[str, Path] = {}

    def at(self, inside: str) -> Path:
        """Returns where a path of the image is on this machine, and creates its parent folder."""
        path = self.path / inside.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        return path

    def link(self, inside: str, target: str) -> None:
        """Creates a relative symlink, which never leads out of the root folder."""
        self.at(inside).symlink_to(os.path.relpath(target, os.path.dirname(inside)))

    def add_tools(self) -> None:
        """Adds the shells and the usual command-line tools."""
        for name in (*layout.REQUIRED_TOOLS, *layout.OPTIONAL_TOOLS):
            found = shutil.which(name, path=SYSTEM_PATH) or shutil.which(name)
            if found is not None and _is_elf(Path(found)):
                self.add_program(name, Path(found))
            elif name in layout.REQUIRED_TOOLS:
                raise RunnerError(f"The image needs the program {name}. Install it, or build with --base IMAGE.")

    def add_node(self, node: Node) -> None:
        """Adds node, npm and npx."""
        self.add_program("node", node.program)
        if node.program == Path("/usr/bin/node"):
            for folder in _SHARED_NODE_FOLDERS:
                if Path("/", folder).is_dir():
                    _copy_tree(Path("/", folder), self.at(folder))
        npm = "/usr/share/nodejs/npm"
        if not self.at(npm).exists():
            _copy_tree(node.npm, self.at(npm))
        self.at(f"{npm}/npmrc").write_text(layout.NPMRC)
        for name in ("npm", "npx"):
            self.link(f"/usr/bin/{name}", f"{npm}/bin/{name}-cli.js")

    def add_program(self, name: str, program: Path) -> None:
        """Adds a program as `/usr/bin/NAME`, with the libraries that it loads."""
        program, on_path = program.resolve(), f"/usr/bin/{name}"
        if self._names.get(name) == program:
            return
        self._reserve(name, program)
        if program in self._placed:  # One program with several names, such as BusyBox.
            self.link(on_path, self._placed[program])
            return
        if not _is_elf(program):
            raise RunnerError(f"{program} is a script, which would not run in the image. Use the real {name} program.")
        libraries = _required_libraries(program)
        placed = on_path
        if any(layout.is_bundled(library, str(program)) for library in libraries.values()):
            # Programs from one folder share their libraries.
            beside = [place for source, place in self._placed.items() if source.parent == program.parent]
            bundle = next((os.path.dirname(place) for place in beside if place.startswith("/opt/")), f"/opt/{name}/bin")
            placed = f"{bundle}/{name}"
            self.link(on_path, placed)
        self._placed[program] = placed
        self._copy(program, placed)
        self._add_libraries(libraries, program, placed)

    def add_program_folder(self, folder: Path) -> None:
        """Adds a whole folder with the libraries that its files load, and links its programs into `/usr/bin`."""
        programs = programs_in(folder)
        for program in programs:
            self._reserve(program.name, program.resolve())
        # Unlike the folder's own name, that of a program is unique in the image.
        inside = f"{layout.PROGRAM_FOLDERS}/{programs[0].name}"
        _copy_tree(folder, self.at(inside))
        for program in programs:
            placed = f"{inside}/{program.relative_to(folder)}"
            self._add_libraries(_required_libraries(program), program, placed)
            self.link(f"/usr/bin/{program.name}", placed)
        self.add_libraries_below(inside)

    def add_libraries_below(self, folder: str) -> None:
        """Adds the libraries that the native modules and programs in a folder of the image load."""
        for path in sorted(self.at(folder).rglob("*")):
            is_module = path.suffix == ".node" or ".so" in path.suffixes
            if not path.is_symlink() and path.is_file() and (is_module or os.access(path, os.X_OK)):
                # A package may hold builds for other systems too, whose libraries are missing here.
                libraries, missing = _libraries_of(path) if _is_elf(path) else ({}, [])
                if not missing:
                    self._add_libraries(libraries, path, f"/{path.relative_to(self.path)}")

    def _reserve(self, name: str, program: Path) -> None:
        if self.at(f"/usr/bin/{name}").exists():
            raise RunnerError(f"Cannot add {program}: the image already has a program named {name}.")
        self._names[name] = program

    def _add_libraries(self, libraries: dict[str, str], program: Path, placed: str) -> None:
        for name, library in libraries.items():
            self._copy(Path(library), layout.library_place(name, library, program=str(program), placed=placed))
            # Before version 2.34, glibc loads this by name to read /etc/passwd and /etc/hosts.
            if name == "libc.so.6" and (nss := Path(library).with_name("libnss_files.so.2")).exists():
                self._copy(nss, f"/usr/lib/{nss.name}")
            # glibc's iconv loads these from a fixed folder, as for subtitles that are not in UTF-8.
            if name == "libc.so.6" and not self.at(str(gconv := Path(library).resolve().with_name("gconv"))).exists():
                _copy_tree(gconv, self.at(str(gconv)))

    def _copy(self, source: Path, inside: str) -> None:
        if not (target := self.at(inside)).exists():
            shutil.copyfile(source, target)
            target.chmod(0o755)


def is_program(path: Path) -> bool:
    """Whether a path is a compiled program, and not a script or a shared library."""
    return path.is_file() and os.access(path, os.R_OK | os.X_OK) and ".so" not in path.suffixes and _is_elf(path)


def programs_in(folder: Path) -> list[Path]:
    """Returns the compiled programs in a folder's `bin`, or else those in the folder itself."""
    return sorted(filter(is_program, folder.glob("bin/*"))) or sorted(filter(is_program, folder.glob("*")))


def _is_elf(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"


def _required_libraries(program: Path) -> dict[str, str]:
    libraries, missing = _libraries_of(program)
    if missing:
        raise RunnerError(f"{program} needs libraries that this machine lacks: {', '.join(missing)}.")
    return libraries


def _libraries_of(program: Path) -> tuple[dict[str, str], list[str]]:
    ldd = shutil.which("ldd")
    if ldd is None:
        raise RunnerError("Assembling the image needs the program ldd. Install it, or build with --base IMAGE.")
    # It fails for a static program, which has no libraries.
    done = subprocess.run([ldd, program], capture_output=True, timeout=QUICK_S, check=False)  # noqa: S603 - no shell
    return layout.libraries_in(os.fsdecode(done.stdout))


def _copy_tree(source: Path, target: Path, *, parents: frozenset[Path] = frozenset()) -> None:
    """Copies a folder, and replaces each symlink with what it leads to. Dangling and circular ones are left out."""
    if not source.exists() or (real := source.resolve()) in parents:
        return
    if not source.is_dir():
        shutil.copy(source, target)
        return
    target.mkdir()
    names = os.listdir(source)
    for name in set(names) - _NPM_UNUSED(source, names):
        _copy_tree(source / name, target / name, parents=parents | {real})

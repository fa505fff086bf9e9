"""Fetches the entries of versions.toml into a cache, through apt, pip and micromamba. Installs nothing."""

import hashlib
import subprocess
import sys
import zipfile
from pathlib import Path

from rows import HERE, ROOT, read

# Clients inherit only PATH and HOME, so they could not follow XDG_CACHE_HOME.
CACHE = Path.home() / ".cache/schism/track-record"
VERSIONS: dict[str, dict[str, str]] = read(HERE / "versions.toml")


def apt_options(release: str) -> list[str]:
    """Options for private package lists of a Debian release, from the mirror that the host uses."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirrors = subprocess.check_output(query, text=True).split()
    if not mirrors:
        sys.exit("apt knows no Debian mirror: run `apt-get update` on a Debian host")
    state = CACHE / "apt" / release
    (state / "lists/partial").mkdir(parents=True, exist_ok=True)
    keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
    (state / "sources.list").write_text(f"deb [signed-by={keyring} target=Packages] {mirrors[0]} {release} main\n")
    options = [
        f"-oDir::Etc::sourcelist={state}/sources.list",
        "-oDir::Etc::sourceparts=-",
        f"-oDir::State::lists={state}/lists",
        f"-oDir::Cache={state}",
    ]
    subprocess.check_call(["apt-get", "-qq", *options, "update"])
    return options


def download(name: str) -> Path:
    """The package file of an entry, checked against its digest."""
    entry, directory = VERSIONS[name], CACHE / "downloads" / name
    directory.mkdir(parents=True, exist_ok=True)
    if not any(directory.iterdir()):
        if "pypi" in entry:
            command = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--only-binary=:all:", entry["pypi"]]
        else:
            command = ["apt-get", "-qq", *apt_options(entry["release"]), "download", entry["debian"]]
        if subprocess.call(command, cwd=directory):
            sys.exit(f"cannot download {command[-1]}: if it was superseded, put an archived copy into {directory}")
    package = next(directory.iterdir())
    if hashlib.sha256(package.read_bytes()).hexdigest() != entry["sha256"]:
        sys.exit(f"{package} does not have the digest in versions.toml: remove it and fetch again")
    return package


def stamp(entry: dict[str, str]) -> str:
    """Changes when an entry has to be fetched or built again."""
    if "build" not in entry:
        return str(entry)
    files = sorted([*(HERE / entry["build"]).parent.iterdir(), *(ROOT / "systems/init").iterdir()])
    sources = [file.read_bytes() for file in files if file.suffix in (".sh", ".go", ".java")]
    return hashlib.sha256(b"".join(sources)).hexdigest()


def fetch(name: str) -> None:
    entry, directory = VERSIONS[name], CACHE / name
    marker = directory / ".fetched"
    if marker.exists() and marker.read_text() == stamp(entry):
        return
    print(f"fetching {name}", file=sys.stderr)
    if "build" in entry:
        directory.mkdir(parents=True, exist_ok=True)
        subprocess.check_call(["sh", HERE / entry["build"]], cwd=directory)
    elif "conda" in entry:
        channel = ["--override-channels", "-c", "conda-forge"]
        subprocess.check_call(["micromamba", "create", "-qy", "-p", directory, *channel, entry["conda"]])
    elif "pypi" in entry:
        with zipfile.ZipFile(download(name)) as wheel:
            wheel.extractall(directory)
    else:
        subprocess.check_call(["dpkg-deb", "-x", download(name), directory])
    if "program" in entry:
        program, link = directory / entry["program"], CACHE / "bin" / name
        program.chmod(program.stat().st_mode | 0o111)
        link.parent.mkdir(exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(program)
    marker.write_text(stamp(entry))

"""A new user installs a client outside the checkout, and runs the tutorial. `make client-packages` builds the files."""

import os
import re
import shutil
import subprocess
import sys

import pytest
from harness import HERE, LIMIT, manykv

ROOT = HERE.parent.parent
NPM_FLAGS = ["--no-audit", "--no-fund", "--prefer-offline"]
OUTPUTS = {"python": "['101', '1099', None]\nvisits: 1\n", "typescript": "[ '101', '1099', null ]\nvisits: 1n\n"}


def run(*command, cwd, **environment):
    options = {"cwd": cwd, "env": os.environ | environment, "timeout": 2 * LIMIT}
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def blocks(page, language):
    return re.findall(f"```{language}\n(.*?)```", (ROOT / "docs" / page).read_text(), re.DOTALL)


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    """A git repository with the clients as they are now, even if they are not committed."""
    path = tmp_path_factory.mktemp("repository")
    shutil.copytree(ROOT / "clients", path / "clients", ignore=shutil.ignore_patterns("node_modules", "dist"))
    run("git", "init", cwd=path)
    run("git", "add", ".", cwd=path)
    run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "clients", cwd=path)
    return path


def install(language, source, directory):
    if language == "python":
        flags = ["--no-index", "--no-build-isolation", "--no-cache-dir", "--target=installed"]
        run(sys.executable, "-m", "pip", "install", *flags, source, cwd=directory)
        assert (directory / "installed/manykv/py.typed").exists()
    else:
        (directory / "package.json").write_text("{}")
        run("npm", "install", *NPM_FLAGS, "--install-links", source, cwd=directory)
        assert [path.name for path in (directory / "node_modules").glob("[!.]*")] == ["manykv"]


def package(language):
    [file] = (ROOT / "bin/packages").glob("manykv-*.whl" if language == "python" else "manykv-*.tgz")
    return file


def from_source(language, repository):
    if language == "python":
        return f"git+file://{repository}#subdirectory=clients/python"
    # npm cannot install a subdirectory of a git URL.
    run("npm", "ci", *NPM_FLAGS, cwd=repository / "clients/typescript")
    return repository / "clients/typescript"


@pytest.mark.parametrize("source", ["package", "git"])
def test_the_tutorial(cluster, repository, tmp_path, language, source):
    install(language, package(language) if source == "package" else from_source(language, repository), tmp_path)

    program = "".join(blocks("tutorial.md", language)).replace('"shop"', f'"shop-{source}"')
    program = program.replace("range(1, 201)", "range(1, 4)").replace("200n", "3n")
    command = [sys.executable, "prices.py"] if language == "python" else ["node", "prices.mts"]
    (tmp_path / command[1]).write_text(program)
    printed = run(*command, cwd=tmp_path, MANYKV_URL=",".join(cluster.urls), PYTHONPATH="installed")
    assert printed == OUTPUTS[language] + "counted exactly\n"
    assert manykv(cluster, "get", f"shop-{source}", "session:ann") == "logged in"

    if language == "typescript":  # the declarations need no other package
        compiler = ROOT / "clients/typescript/node_modules/.bin/tsc"
        run(compiler, "--strict", "--noEmit", "--module", "nodenext", "prices.mts", cwd=tmp_path)


def test_the_examples_of_tests(tmp_path, language):
    install(language, package(language), tmp_path)
    [example] = [block for block in blocks("faults.md", language) if "fault(" in block]
    if language == "python":
        (tmp_path / "test_visits.py").write_text(example)
        assert "1 passed" in run(sys.executable, "-m", "pytest", cwd=tmp_path, PYTHONPATH="installed")
    else:
        (tmp_path / "visits.test.mts").write_text(example)
        assert "pass 1" in run("node", "--test", cwd=tmp_path)

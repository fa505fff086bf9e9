import pytest
from harness import Release


def pytest_addoption(parser):
    parser.addoption("--shard", default="1/1", metavar="I/N", help="run every Nth of the selected tests, from the Ith on")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    number, count = map(int, config.getoption("shard").split("/"))
    items[:] = items[number - 1 :: count]


@pytest.fixture(scope="module")
def etcd(tmp_path_factory):
    """One release for the tests of a module that leave it as it was."""
    release = Release(tmp_path_factory.mktemp("db"), "etcd")
    yield release
    release.remove()


@pytest.fixture
def install(tmp_path):
    installed = []

    def one(*arguments, **options):
        installed.append(Release(tmp_path, *arguments, **options))
        return installed[-1]

    yield one
    for release in installed:
        release.remove()

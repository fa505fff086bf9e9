"""Asserts its argument."""

import sys

from antithesis.assertions import always

always(sys.argv[1] == "true", "the start is sound", {"language": "python"})

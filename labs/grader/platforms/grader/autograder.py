#!/usr/bin/env python3
"""The autograder for Classroom 50. Copy it to CLASSROOM/autograders/ASSIGNMENT/autograder.py.

Classroom 50 runs it in the student's checkout and then reads result.json. It treats any non-zero exit status
as an infrastructure error, so this script exits with 0 whenever there is a result, whatever the score.
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

# The part that this assignment grades.
PART = "{{part}}"
# The public repository made from the `grader` directory. By default it is ORGANISATION/grader.
GRADER = os.environ.get("GRADER") or "{GITHUB_SERVER_URL}/{GITHUB_REPOSITORY_OWNER}/grader".format(**os.environ)
# In seconds. The job is stopped after 15 minutes, which include its set-up and publishing the result.
TIME_LIMIT = 12 * 60


def main() -> int | str:
    """Grades the checkout. Returns the exit status, or an error message."""
    started = time.monotonic()
    result = Path("result.json").absolute()
    # The student may have committed a file or a link with this name.
    result.unlink(missing_ok=True)
    # An image that has run warm.sh in /grader saves the download and most of the build.
    grader = Path("/grader")
    if not (grader / "grade.sh").is_file():
        # Outside the checkout, because cargo reads configuration from parent directories.
        grader = Path(tempfile.mkdtemp()) / "grader"
        clone = subprocess.run(["git", "clone", "--quiet", "--depth=1", GRADER, grader], check=False)
        if clone.returncode != 0:
            return f"cannot clone {GRADER}: make that repository public, or change GRADER in autograder.py"
    left = max(0, TIME_LIMIT - int(time.monotonic() - started))
    command = ["sh", str(grader / "grade.sh"), PART, os.getcwd(), "--format", f"classroom50={result}"]
    status = subprocess.run(command, check=False, env={**os.environ, "TIME_LIMIT": str(left)}).returncode
    if status not in (0, 1, 2) or not result.is_file():
        return f"the grader failed with status {status}: see its messages above"
    return 0


sys.exit(main())

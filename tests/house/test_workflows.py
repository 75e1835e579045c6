"""What the linters of .ci/run cannot know about the workflows."""

import re
from pathlib import Path

import yaml

WORKFLOWS = Path(__file__).parents[2] / ".github/workflows"
JOBS = yaml.safe_load((WORKFLOWS / "release.yml").read_text())["jobs"]
PUBLISHING = [name for name, job in JOBS.items() if "write" in job.get("permissions", {}).values()]


def await_passed(name: str) -> set[str]:
    needs = JOBS[name].get("needs", [])
    direct = {needs} if isinstance(needs, str) else set(needs)
    return direct.union(*map(await_passed, direct))


def test_nothing_is_published_before_the_tests_and_all_builds_have_passed() -> None:
    assert JOBS["test"]["uses"].endswith("/.github/workflows/test.yml")
    assert PUBLISHING
    assert [name for name in PUBLISHING if not {"test", "build"} <= await_passed(name)] == []


def test_jobs_that_publish_build_nothing() -> None:
    scripts = [step.get("run", "") for name in PUBLISHING for step in JOBS[name]["steps"]]
    assert [each for each in scripts if re.search(r"\b(make|build|package)\b", each)] == []


def test_each_action_is_pinned_to_one_commit_with_its_version() -> None:
    used = {each for file in WORKFLOWS.iterdir() for each in re.findall(r"uses: (\w.*)", file.read_text())}
    assert [each for each in used if not re.fullmatch(r"\S+@[0-9a-f]{40} # v\d+\.\d+\.\d+", each)] == []
    assert len({each.partition("@")[0] for each in used}) == len(used)

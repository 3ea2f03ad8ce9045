"""The guide for friends stays short."""

import re
from pathlib import Path

GUIDE = Path(__file__).parents[2] / "docs/guides/friends.md"
CODE = re.compile(r"^```(\w*).*\n((?:.*\n)*?)```$|^ {4,}(\S.*)$", re.MULTILINE)
INSTALLATION = re.compile(r"\bapt install\b")


def commands_in(page):
    for language, block, indented_line in CODE.findall(page):
        if language != "text":
            commands = re.split(r"\n|&&|;", block or indented_line)
            yield from (command for command in commands if command.strip() and not command.strip().startswith("#"))


def test_first_file_is_stored_within_six_commands():
    commands = [command for command in commands_in(GUIDE.read_text()) if not INSTALLATION.search(command)]
    first_upload = next(index for index, command in enumerate(commands) if "coordinator file put" in command)
    needed = commands[: first_upload + 1]
    assert len(needed) <= 6, "\n".join(needed)
    for step in ("coordinator hub", "node invite", "store join", "user add", "coordinator login"):
        assert any(step in command for command in needed), f"the guide lacks `{step}`"

"""Main program of scripts/check-manifests: selects the files, checks them and prints the problems."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from lib.manifests import alerts, chart, chart_recovery, chart_relay, chart_values, compose, image, kustomization
from lib.manifests.facts import Facts
from lib.manifests.self_test import self_test

REPOSITORY = Path(__file__).resolve().parents[3]


def kustomizations(root: Path) -> list[Path]:
    """Returns the folders in k8s/ that can be rendered."""
    return sorted(file.parent for file in (root / "k8s").rglob("kustomization.yaml"))


def check_kustomization(root: Path, folder: Path) -> Iterator[str]:
    name = folder.relative_to(root)
    return (f"{name}: {problem}" for problem in kustomization.check(root, folder, Facts(root)))


def check_image(root: Path) -> list[str]:
    return [f"Dockerfile: {problem}" for problem in image.check(root, Facts(root))]


def check_compose(root: Path, file: str) -> list[str]:
    return [f"{file}: {problem}" for problem in compose.check(root, file, Facts(root))]


def chart_problems(root: Path) -> Iterator[str]:
    yield from chart_values.check(root, Facts(root))
    yield from chart.check(root, kustomizations(root), Facts(root))
    yield from chart_relay.check(root, Facts(root))
    yield from chart_recovery.check(root)


def check(root: Path) -> tuple[list[str], int]:
    """Returns all problems in the repository at `root`, and the number of kustomizations."""
    folders = kustomizations(root)
    problems = check_image(root) + [f"{alerts.RULES}: {problem}" for problem in alerts.check(root)]
    problems += [f"{image.PAGE}: {problem}" for problem in image.check_page(root, Facts(root))]
    for file in compose.FILES:
        problems += check_compose(root, file)
    for folder in folders:
        problems += check_kustomization(root, folder)
    problems += [f"{chart.CHART}: {problem}" for problem in chart_problems(root)]
    if not folders:
        problems.append("k8s: no kustomization.yaml found")
    return problems, len(folders)


def check_one(root: Path, file: str) -> Iterable[str]:
    """Returns the problems of the Dockerfile, compose file, kustomization or chart that `file` belongs to."""
    if file == "Dockerfile":
        return check_image(root)
    if file == image.PAGE:
        return list(image.check_page(root, Facts(root)))
    if file in compose.FILES:
        return check_compose(root, file)
    if file == alerts.RULES:
        return alerts.check(root)
    if file == chart_relay.TEMPLATE:
        return chart_relay.check(root, Facts(root))
    if file == chart_recovery.TEMPLATE:
        return chart_recovery.check(root)
    if file.startswith(chart.CHART) or file == chart_values.README:
        return chart_problems(root)
    return check_kustomization(root, (root / file).parent)


def main(arguments: list[str]) -> int:
    if arguments == ["--self-test"]:
        return self_test(REPOSITORY, check_one)
    if arguments:
        print("check-manifests: the only argument is --self-test; see --help", file=sys.stderr)
        return 2
    problems, checked = check(REPOSITORY)
    for problem in problems:
        print(f"check-manifests: {problem}", file=sys.stderr)
    print(
        f"check-manifests: Dockerfile, compose files, {checked} kustomizations and the chart, {len(problems)} problems"
    )
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))

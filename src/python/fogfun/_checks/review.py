"""Answers the node's question for what is wrong with an application, beside its wiring.

The node asks by setting the variable `FOGFUN_REVIEW`. The answer is one line, which src/loading/review.rs
reads.
"""

from __future__ import annotations

import json
from typing import Any

from .._application.app import App, classes_of, settings_of
from .._classes.declarations import lacking_unit
from .constraints import ignored_constraints
from .lost_inputs import lost_inputs
from .mistakes import mistakes
from .schema import declarations

REVIEW_VARIABLE = "FOGFUN_REVIEW"


def review(app: App) -> str:
    findings: dict[str, Any] = {}
    try:
        findings["unserved"] = unserved(app)
        outputs = [output for members in classes_of(app).values() for output in members.outputs]
        findings["topics"] = [(output.id, output.to) for output in outputs if output.has_keywords_in_topic()]
        # The node shows each text under this key as a warning.
        unused = filter(None, (it.unused_value() for it in outputs))
        findings["unused_values"] = [*dict.fromkeys(unused), *lacking_units(app), *ignored_constraints(app)]
        findings["declarations"] = json.dumps(declarations(app)) + "\n"
    except Exception as error:
        # Code that defies the review must not keep the application from starting.
        what = "cannot compare the code with the code that last ran"
        findings["changes"] = [f"{what}, so check yourself that stored fields still fit the code: {error!r}"]
    return f"# review: {json.dumps(findings)}\n"


def unserved(app: App) -> list[str]:
    """Returns the mistakes for which `check` fails, but a node only warns. Each begins with file and line."""
    return [*lost_inputs(app), *mistakes(app)]


def lacking_units(app: App) -> list[str]:
    settings = settings_of(app)
    retry = settings.retry or {}
    found = [lacking_unit(settings.place, key, retry.get(key)) for key in ("backoff", "backoffMax")]
    found += [output.lacking_unit() for members in classes_of(app).values() for output in members.outputs]
    return list(dict.fromkeys(filter(None, found)))


def warnings_for_harness(app: App) -> list[str]:
    """The harness's process may have other applications. Their methods are not lost."""
    return [*lost_inputs(app, among_others=True), *mistakes(app), *lacking_units(app)]

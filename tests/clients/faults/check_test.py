"""Plants one violation at a time in the records of a valid run, and prints whether check.py finds it.

KVJEPSEN_DIR has the files `records` and `records.final` of that run.
"""

import os

import check
from records import PATH, load, numbers, parse, select

records = load()
with open(f"{PATH}.final") as file:
    final = numbers(file)
end = records[-1].time + 100
put = check.of_lock(records, "put", "short", "ok")[0]
txn = select(records, "txn", 1, "ok")[0]
state = {key: value for key, value in final.items() if key.startswith("pair/")}
grants = check.of_lock(records, "lock", "short", "ok")
first = min((r for r in grants if check.language(records, r.copy) != "shell"), key=lambda r: int(r.args[1]))


def version(**changes):
    """A version with the final state, except for these keys of the first copy."""
    changed = {**state, **{f"pair/1/{key}": value for key, value in changes.items()}}
    return "version " + " ".join(f"{key}={value}" for key, value in changed.items())


last = state["pair/1/a"]
# The words of the violation, the additional record of copy 1, and the changes of the final keys.
VIOLATIONS = [
    ("count/1 is", None, {"count/1": final["count/1"] + 1000}),
    ("count/1 is", None, {"count/1": 0}),
    ("returned 1:", f"incr {end} ok 1", {}),
    ("applied 2 times", None, {f"txn/1/{txn.args[0]}": 2}),
    ("applied 0 times", None, {f"txn/1/{txn.args[0]}": 0}),
    ("applied 1 times", f"txn {end} failed 99999", {"txn/1/99999": 1}),
    ("total is", None, {"total": final["total"] + 1}),
    ("its own retry", f"create {end} ok 0", {}),
    ("session went back", f"session {end} ok 0", {}),
    ("update was lost", f"put {end} ok short {int(put.args[1]) + 1} {put.args[2]}", {}),
    ("guarded/short is", None, {"guarded/short": 0}),
    ("granted twice", f"lock {first.began} ok short {first.args[1]}", {}),
    ("token is lower", f"lock {end} ok short 1", {}),
    ("did not know of its loss", f"holds short {first.args[1]} {end}", {}),
    ("watch went from", f"event pair/1/a {last}", {}),
    ("watch went from", f"event pair/1/a {last + 2}", {}),
    ("lost its position", "compacted", {}),
    ("never existed", version(b=last - 1), {}),
    ("never existed", version(a=last + 1000, b=last + 1000), {}),
    ("cache went back", version(a=last - 1, b=last - 1), {}),
    ("older than its age", f"txn {end} ok 99999;" * 1000 + f"fresh {end + 1}", {}),
    ("timeout of 10 s took", f"get {end - 20} failed", {}),
    ("a client did not fail over", "lost short", {}),
    ("a watch did not fail over", "event pair/1/a 1", {}),
    ("leaked files", "files 1000", {}),
]


def violations(records, final):
    return {text for judge in check.CHECKS for text in judge(records, final)}


os.environ["FAULTS_MUST_FAIL_OVER"] = "1"
before = violations(records, final)
for words, lines, changes in VIOLATIONS:
    planted = records + [parse(f"{end} 1 {line}") for line in (lines.split(";") if lines else ())]
    is_found = any(words in text for text in violations(planted, {**final, **changes}) - before)
    print("ok" if is_found else "not ok", f"the final check finds a planted violation: {words}")

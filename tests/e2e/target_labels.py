"""Prints ops/alerts_test.yml for a scrape job whose targets have every label name of kvd's.

    target_labels.py shared | distinct | honored

shared: all targets have the same values. distinct: each has its own, except for `cluster`.
honored: each has its own, and the job has `honor_labels: true`.

The same alerts must fire at the same times, with the same annotations.
"""
import os
import re
import sys

import yaml

mode = sys.argv[1]
with open("ops/alerts_test.yml") as file:
    text = file.read()
names = set(re.findall(r'(\w+)="', text)) - {"job", "instance"}


def scraped(labels, target_names):
    """Returns the labels after Prometheus has attached those of the target."""
    result = dict(labels)
    for name in target_names:
        is_shared = mode == "shared" or (mode == "distinct" and name == "cluster")
        if name in labels:
            if mode == "honored":
                continue
            result["exported_" + name] = labels[name]
        result[name] = "prod" if is_shared else "of-" + labels["instance"]
    return result


suite = yaml.safe_load(text)
suite["rule_files"] = [os.path.abspath("ops/alerts.yml")]
for test in suite["tests"]:
    for row in test["input_series"]:
        labels = scraped(dict(re.findall(r'(\w+)="([^"]*)"', row["series"])), names)
        pairs = ",".join(f'{name}="{value}"' for name, value in labels.items())
        row["series"] = row["series"].split("{")[0] + "{" + pairs + "}"
    for check in test["alert_rule_test"]:
        for alert in check["exp_alerts"]:
            labels = alert["exp_labels"]
            # An alert about one target keeps all its labels, and one about a cluster only `cluster`.
            alert["exp_labels"] = scraped(labels, names if "instance" in labels else {"cluster"} & set(labels))
yaml.safe_dump(suite, sys.stdout)

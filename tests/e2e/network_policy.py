"""Evaluates NetworkPolicies, since no test runs a network plugin.

    network_policy.py NAMESPACE/APP... < MANIFESTS

MANIFESTS is a stream of YAML documents or lists of them, applied in the namespace `shop`. For a pod with each
namespace and label `app`, prints the ports of the nodes that it reaches.
"""
import sys

import yaml

PORTS = 7410, 7411, 7412


def matches(selector, labels):
    assert set(selector) <= {"matchLabels"}, selector
    return selector.get("matchLabels", {}).items() <= labels.items()


def is_source(peer, namespace, app):
    assert set(peer) <= {"namespaceSelector", "podSelector"}, peer
    namespaces = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": "shop"}})
    return (matches(namespaces, {"kubernetes.io/metadata.name": namespace})
            and matches(peer.get("podSelector", {}), {"app": app}))


def admits(rule, namespace, app, port):
    """A rule without sources or without ports admits all of them."""
    return (any(is_source(peer, namespace, app) for peer in rule.get("from") or [{"namespaceSelector": {}}])
            and any(item["port"] == port for item in rule.get("ports") or [{"port": port}]))


objects = [item for document in yaml.safe_load_all(sys.stdin)
           for item in (document if isinstance(document, list) else [document])]
nodes, = (item["spec"]["template"]["metadata"]["labels"] for item in objects
          if (item["kind"], item["metadata"]["name"]) == ("StatefulSet", "kvd"))
policies = [item["spec"] for item in objects
            if item["kind"] == "NetworkPolicy" and matches(item["spec"]["podSelector"], nodes)]
rules = [rule for policy in policies for rule in policy["ingress"]]
for source in sys.argv[1:]:
    print(f"{source}:", *(port for port in PORTS
                          if not policies or any(admits(rule, *source.split("/"), port) for rule in rules)))

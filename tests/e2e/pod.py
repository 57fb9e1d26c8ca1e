"""Runs the containers of ops/kubernetes/ without a container engine.

    pod.py VARIANT                            prints the manifests as a JSON list
    pod.py VARIANT DIR POD [COMMAND...]       runs the pod's command, or COMMAND

VARIANT is base or tls, and gets the components in $COMPONENTS, by default follow. POD is
kvd-N, kvd-backup or kvd-backup-follow-0. DIR is named after the Kubernetes namespace, and has a directory for
each claim, Secret and ConfigMap. DIR/../image has the programs. The caller provides private
mount and network namespaces, and the pod's addresses in $POD_IPS. If $POD_FILE names a pod
that an API server has stored, in JSON, that pod runs instead of the variant's.
"""
import json
import os
import subprocess
import sys
from pathlib import Path

import yaml

MANIFESTS = Path(__file__).resolve().parents[2] / "ops/kubernetes"


def locate(objects, selector, path):
    """Returns the parent of the field at `path` in the selected object, and the field's name."""
    parent, = (item for item in objects
               if (item["kind"], item["metadata"]["name"]) == (selector["kind"], selector["name"]))
    for step in path[:-1]:
        parent = parent[int(step) if step.isdigit() else step]
    return parent, path[-1]


def render(directory, inherited=()):
    """Implements the part of kustomize that the variants use; ../system/kubernetes.sh compares the two."""
    kustomization = yaml.safe_load((directory / "kustomization.yaml").read_text())
    objects = list(inherited)
    for name in kustomization.get("resources", []):
        path = directory / name
        objects += render(path) if path.is_dir() else yaml.safe_load_all(path.read_text())
    for patch in kustomization.get("patches", []):
        for operation in yaml.safe_load(patch["patch"]):
            parent, last = locate(objects, patch["target"], operation["path"].split("/")[1:])
            if last == "-":
                parent.append(operation["value"])
            else:
                parent[last] = operation["value"]
    for replacement in kustomization.get("replacements", []):
        source, field = locate(objects, replacement["source"], replacement["source"]["fieldPath"].split("."))
        for target in replacement["targets"]:
            for path in target["fieldPaths"]:
                parent, last = locate(objects, target["select"], path.split("."))
                parent[last] = source[field]
    return objects


def mount(*arguments):
    Path(arguments[-1]).mkdir(parents=True, exist_ok=True)
    subprocess.run(["mount", *arguments], check=True)


def mount_volume(volume, directory, pod, group, target):
    projected = volume.get("secret") or volume.get("configMap")
    if projected:
        source = directory / (projected.get("secretName") or projected["name"])
        if projected.get("optional"):
            source.mkdir(exist_ok=True)
        for file in filter(Path.is_file, source.iterdir()):
            os.chown(file, 0, group)
            file.chmod(projected.get("defaultMode", 0o644))
    else:
        source = directory / volume.get("persistentVolumeClaim", {}).get("claimName", f"{volume['name']}-{pod}")
        source.mkdir(exist_ok=True)
    os.chown(source, 0, group)
    source.chmod(0o3777 if projected else 0o2775)
    mount("-o", "bind,ro" if projected else "bind", source, target)


def run(objects, directory, pod, command):
    specs = {(item["kind"], item["metadata"]["name"]): item["spec"] for item in objects}
    if "POD_FILE" in os.environ:
        owner = {"template": json.loads(Path(os.environ["POD_FILE"]).read_text())}
    elif pod == "kvd-backup":
        owner = specs["CronJob", pod]["jobTemplate"]["spec"]
    else:
        owner = specs["StatefulSet", pod.rpartition("-")[0]]
    spec = owner["template"]["spec"]
    container, security = spec["containers"][0], spec["securityContext"]
    default = owner["template"]["metadata"].get("annotations", {}).get("kubectl.kubernetes.io/default-container")
    if command and default:
        container, = (item for item in spec["containers"] if item["name"] == default)
    claims = [claim["metadata"] for claim in owner.get("volumeClaimTemplates", [])]
    volumes = {volume["name"]: volume for volume in spec["volumes"] + claims}

    os.umask(0o022)
    root = directory.parent / "root"
    mount("-t", "tmpfs", "root", root)
    for name in "bin", "dev", "etc", "lib", "lib64", "proc", "sys", "usr":
        if Path("/", name).exists():
            mount("--rbind", Path("/", name), root / name)
    mount("--bind", directory.parent / "image", root / "image")
    mount_volume({"name": "shm"}, directory, pod, security["fsGroup"], root / "dev/shm")
    for item in container["volumeMounts"]:
        mount_volume(volumes[item["name"]], directory, pod, security["fsGroup"], root / item["mountPath"][1:])
    mount("-o", "remount,ro", root)

    fields = {"metadata.name": pod, "metadata.namespace": directory.name,
              "status.podIPs": os.environ.get("POD_IPS", "")}
    environment = {"PATH": "/image:/usr/bin:/bin", "HOME": "/data", "KVD_CONF": "/image/kvd.conf"}
    for item in container["env"]:
        environment[item["name"]] = item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]]
    os.chroot(root)
    os.chdir("/")
    os.setgroups([security["fsGroup"]])
    os.setgid(security["runAsGroup"])
    os.setuid(security["runAsUser"])
    command = command or container["command"] + container.get("args", [])
    os.execvpe(command[0], command, environment)


manifests = render(MANIFESTS / sys.argv[1])
for component in os.environ.get("COMPONENTS", "follow").split():
    manifests = render(MANIFESTS / component, manifests)
if len(sys.argv) == 2:
    json.dump(manifests, sys.stdout)
else:
    run(manifests, Path(sys.argv[2]), sys.argv[3], sys.argv[4:])

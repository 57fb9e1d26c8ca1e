#!/usr/bin/python3
"""tests/clients/names.py - prints the public names of a client package, for tests/data/public_names.txt.

    names.py python|go DIRECTORY

Members are TYPE.NAME. Python also has FUNCTION/KEYWORD, FUNCTION/POSITION/PARAMETER and CLASS/is/BASE.
"""
import importlib
import inspect
import re
import subprocess
import sys


def parameters(name, function):
    listed = [p for p in inspect.signature(function).parameters.values() if p.name != "self"]
    for position, p in enumerate(listed, 1):
        if p.kind == p.POSITIONAL_OR_KEYWORD:
            yield f"{name}/{position}/{p.name}"
        elif p.kind == p.KEYWORD_ONLY:
            yield f"{name}/{p.name}"


def python_names(name, value):
    yield name
    members = set()
    if inspect.isfunction(value):
        yield from parameters(name, value)
    elif inspect.ismodule(value):
        members = {k for k, v in inspect.getmembers(value, inspect.isfunction) if v.__module__ == value.__name__}
    elif inspect.isclass(value):
        if name in ("Client", "aio.Client"):  # Programs get the other objects from a client.
            yield from parameters(name, value)
        yield from (f"{name}/{i}/{field}" for i, field in enumerate(getattr(value, "_fields", ()), 1))
        yield from (f"{name}/is/{base.__name__}" for base in value.__bases__ if is_public(base) and base is not object)
        for base in value.__mro__:
            if base.__module__.startswith("kvd."):
                members |= {*vars(base), *inspect.get_annotations(base), *re.findall(r"self\.(\w+)", inspect.getsource(base))}
    for member in members:
        if not member.startswith("_"):
            yield from python_names(f"{name}.{member}", getattr(value, member, None))
        elif member in ("__enter__", "__exit__", "__iter__", "__next__", "__bool__",
                        "__aenter__", "__aexit__", "__aiter__", "__anext__", "__await__"):
            yield f"{name}.{member}"


def is_public(cls):
    return not cls.__module__.startswith("kvd.") or cls.__name__ in sys.modules["kvd"].__all__


def python(directory):
    sys.dont_write_bytecode = True
    sys.path.insert(0, directory)
    for prefix, module in ("", "kvd"), ("aio.", "kvd.aio"):
        package = importlib.import_module(module)
        for name in package.__all__:
            yield from python_names(prefix + name, getattr(package, name))


def go(directory):
    scope = None  # In a struct: "TYPE."; in a block of variables: "".
    for line in subprocess.check_output(["go", "doc", "-all", "."], cwd=directory, text=True).splitlines():
        if found := re.match(r"(?:func|type|var|const) (?:\(\w+ \*?(\w+)\) )?([A-Z]\w*)", line):
            yield ".".join(filter(None, found.groups()))
            scope = found[2] + "." if line.endswith("{") else None
        elif line in ("var (", "const (", ")", "}"):
            scope = "" if line.endswith("(") else None
        elif scope is not None and (found := re.match(r"\t([A-Z]\w*(, \w+)*)", line)):
            yield from (scope + name for name in found[1].split(", "))


if __name__ == "__main__":
    print("\n".join(sorted({"python": python, "go": go}[sys.argv[1]](sys.argv[2]))))

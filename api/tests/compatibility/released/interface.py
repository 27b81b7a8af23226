#!/usr/bin/env python3
"""Checks that a program still has every command and flag of the last release: interface.py RECKON [--print]."""
import pathlib, re, subprocess, sys


def interface(program, command=()):
    text = subprocess.run([program, *command, "--help"], capture_output=True, text=True, timeout=20).stdout.split("\nExamples:")[0]
    for short, long in re.findall(r"(?m)^ {2,6}(?:(-\w), )?(--[\w-]+)", text):
        yield from (" ".join([*command, flag]) for flag in (short, long) if flag)
    # The top level groups its commands under several headings.
    if listed := re.search(r"(?ms)^Commands:\n(.*?)\n\n" if command else r"(?ms)^Usage:(.*?)^Options:", text):
        for name in re.findall(r"(?m)^  ([a-z][\w-]*)", listed[1]):
            if name != "help":
                yield from interface(program, (*command, name))


found = set(interface(sys.argv[1]))
if "--print" in sys.argv:
    print("\n".join(sorted(found)))
else:
    released = {line for file in pathlib.Path(__file__).resolve().parents[2].glob("data/released/*.flags") for line in file.read_text().splitlines()}
    for command in {tuple(line.split()[:-1]) for line in released - found}:  # those that the help does not list under "Commands:"
        found |= set(interface(sys.argv[1], command))
    # Spellings that the help hides. The parser stops at an unknown flag before it reaches --help.
    accepts = lambda words: subprocess.run([sys.argv[1], *words, "--help"], capture_output=True, timeout=20).returncode == 0
    assert not accepts(["restore", "--unknown"]) and not accepts(["restore", "--unknown=1"])
    missing = sorted(line for line in released - found if not (accepts(line.split()) or accepts(f"{line}=1".split())))
    print(f"{len(released) - len(missing)} of {len(released)} released flags are there", *missing, sep="; ")
    sys.exit(bool(missing) or not released)

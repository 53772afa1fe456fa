"""Sample program of the recipe workqueue: counts words. It reads a file and writes a file.

count IN OUT         writes the words of a text and how often each of them occurs
add DIR OUT          adds up all counts in a directory

These commands prepare and check the example:

texts DIR COUNT      writes texts to a directory: modules of Python's standard library
latin-1 DIR          writes a text that is not UTF-8, which `count` refuses
compare DIR IN       checks that a file has the counts of all texts in a directory
"""

import pathlib
import re
import sys
from collections import Counter

# While this file exists, `count` also accepts texts in Latin-1.
ACCEPT_LATIN_1 = pathlib.Path("/data/latin-1")
# Exit code for wrong input (EX_DATAERR). workqueue-worker does not try such a file again.
WRONG_INPUT = 65


def count(path: pathlib.Path) -> Counter[str]:
    text = path.read_bytes()
    try:
        return Counter(re.findall(r"\w+", text.decode().lower()))
    except UnicodeDecodeError as error:
        if ACCEPT_LATIN_1.exists():
            return Counter(re.findall(r"\w+", text.decode("latin-1").lower()))
        print(error, file=sys.stderr)
        sys.exit(WRONG_INPUT)


def read(path: pathlib.Path) -> Counter[str]:
    counts: Counter[str] = Counter()
    for line in path.read_text().splitlines():
        word, number = line.split()
        counts[word] = int(number)
    return counts


def write(path: pathlib.Path, counts: Counter[str]) -> None:
    path.write_text("".join(f"{word} {number}\n" for word, number in counts.most_common()))


def write_texts(directory: pathlib.Path, number: int) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    library = pathlib.Path(re.__file__).parents[1]
    for module in sorted(library.glob("*.py"))[:number]:
        (directory / f"{module.stem}.txt").write_bytes(module.read_bytes())


def write_latin_1(directory: pathlib.Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "old.txt").write_bytes("Ein Text aus früheren Jahren\n".encode("latin-1") * 9)


def compare(directory: pathlib.Path, path: pathlib.Path) -> str:
    expected = sum((count(text) for text in directory.iterdir()), Counter())
    found = read(path)
    if found == expected:
        return "the same"
    return f"different: {found - expected} too many, {expected - found} missing"


def main(command: str, *arguments: str) -> None:
    paths = [pathlib.Path(argument) for argument in arguments]
    if command == "count":
        write(paths[1], count(paths[0]))
    elif command == "add":
        write(paths[1], sum((read(path) for path in paths[0].iterdir()), Counter()))
    elif command == "texts":
        write_texts(paths[0], int(arguments[1]))
    elif command == "latin-1":
        write_latin_1(paths[0])
    elif command == "compare":
        print(compare(*paths))
    else:
        sys.exit(__doc__)


main(*sys.argv[1:])

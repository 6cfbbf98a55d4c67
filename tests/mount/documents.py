"""Reads the examples of README.md and of the guide in docs/, so that tests run them as they are printed there."""

import collections
import re

import lockfs_test as t

Block = collections.namedtuple("Block", "heading language text")


def blocks(page):
    """Returns the code blocks of a page such as "docs/recipes.md", each with the heading above it."""
    found, heading = [], None
    for title, indent, language, text in re.findall(r"^#+ ([^\n]*)$|^( *)```(\w*)\n(.*?)^\2```$",
                                                    t.cat(t.REPOSITORY + "/" + page), re.M | re.S):
        if title:
            heading = title
        else:
            found.append(Block(heading, language, re.sub("^" + indent, "", text, flags=re.M)))
    return found


def only_block(page, language):
    """Returns the text of the page's only code block in this language."""
    text, = (block.text for block in blocks(page) if block.language == language)
    return text


def examples(heading, page="docs/recipes.md"):
    """Returns the texts of the code blocks below this heading."""
    return [block.text for block in blocks(page) if block.heading == heading]


def example(heading, page="docs/recipes.md"):
    """Returns the text of the first code block below this heading."""
    return examples(heading, page)[0]

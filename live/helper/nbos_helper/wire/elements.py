"""Elements and trees of lxml; part of wire/."""

import importlib


def element_at(parent, place):
    return parent[place]


def parse_element(text, is_html):
    etree = importlib.import_module('lxml.etree')
    parser = importlib.import_module('lxml.html').XHTMLParser() if is_html else None
    return etree.fromstring(text, parser)


def tree_of(root):
    """The tree of an element that is its root."""
    return importlib.import_module('lxml.etree').ElementTree(root)

"""lxml: trees and their elements."""

import operator
import sys
from typing import Any

from ..naming import type_name
from ..pickling.calls import Call
from ..support import reduces
from ..wire import element_at, parse_element, tree_of


@reduces('lxml.etree._Element')
def reduce_element(pickler, element):
    """An element of lxml: a tree travels once, as text, and its elements by their place in it."""
    parent = element.getparent()
    if parent is not None:
        return element_at, (parent, parent.index(element))
    from lxml import etree

    is_html = type_name(type(element), '__module__') == 'lxml.html'
    return parse_element, (etree.tostring(element, with_tail=False), is_html)


@reduces('lxml.objectify.ObjectifiedElement')
def reduce_objectified(pickler: Any, element: Any) -> tuple:
    """These need their own parser, and an index selects a sibling instead of a child."""
    parent = element.getparent()
    if parent is not None:
        children = Call(operator.methodcaller('getchildren'), parent)
        return operator.getitem, (children, parent.index(element))
    text = sys.modules['lxml.etree'].tostring(element, with_tail=False)
    return sys.modules['lxml.objectify'].fromstring, (text,)


@reduces('lxml.etree._ElementTree')
def reduce_element_tree(pickler, tree):
    return tree_of, (tree.getroot(),)

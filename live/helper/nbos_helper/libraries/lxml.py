"""lxml: trees and their elements."""

from ..naming import type_name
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


@reduces('lxml.etree._ElementTree')
def reduce_element_tree(pickler, tree):
    return tree_of, (tree.getroot(),)

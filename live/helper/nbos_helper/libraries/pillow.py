"""Pillow: an image that is closed, or whose file was closed unread. It still has its size."""

from ..pickling.ended import ends_when, raises

is_closed = raises(lambda image: image.im, 'ValueError')
ends_when(lambda image: image.fp is None and (bool(image.tile) or is_closed(image)),
          'PIL.ImageFile.ImageFile')

"""Pillow: palettes, and an image that is closed or whose file was closed unread."""

from ..pickling.ended import ends_when, raises
from ..support import TRANSIENT

# An unpickled image hands its palette to the native image only when it is next used.
TRANSIENT['PIL.ImagePalette.ImagePalette'] = ('dirty',)

# Such an image still has its size.
is_closed = raises(lambda image: image.im, 'ValueError')
ends_when(lambda image: image.fp is None and (bool(image.tile) or is_closed(image)),
          'PIL.ImageFile.ImageFile')

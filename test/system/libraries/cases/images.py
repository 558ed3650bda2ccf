# loaded: PIL.Image PIL.ImageDraw PIL.PngImagePlugin imageio.v2 imageio.v3
import hashlib
import numpy as np

# case: image and its palette
# classes: PIL.Image.Image PIL.PngImagePlugin.PngImageFile PIL.ImageFilter.GaussianBlur
from PIL import Image, ImageFilter
image, blur = Image.new('RGB', (8, 8), 'red'), ImageFilter.GaussianBlur(1)
image.quantize(4).save('a.png')
opened = Image.open('a.png')
opened.load()
print(opened.mode)
# %%
image.putpixel((1, 1), (0, 9, 0))
opened.putpixel((0, 0), 1)
blur.radius = 2
# %%
print(hashlib.sha256(image.filter(blur).tobytes()).hexdigest(), opened.format, opened.getpalette()[:3])
print(opened.getpixel((0, 0)))

# case: files that are opened but not yet decoded
# runs: nightly
# classes: PIL.JpegImagePlugin.JpegImageFile
from PIL import Image
for name in ('a.jpg', 'a.png'):
    Image.linear_gradient('L').save(name)
photo, drawing = Image.open('a.jpg'), Image.open('a.png')
# %%
print(photo.size, photo.format, np.asarray(drawing).sum())
small = photo.convert('RGB').resize((4, 4))
# %%
print(np.asarray(photo).sum(), np.asarray(small).sum(), drawing.info)

# case: animation read frame by frame
# runs: nightly
# classes: PIL.GifImagePlugin.GifImageFile
# pins: animation:
from PIL import Image
Image.new('L', (4, 4), 1).save('a.gif', append_images=[Image.new('L', (4, 4), 90 * at) for at in (1, 2)], save_all=True)
animation = Image.open('a.gif')
# %%
animation.seek(1)
print(np.asarray(animation).sum())
# %%
animation.seek(2)
print(np.asarray(animation).sum())

# case: drawing on an image
# pins: draw:
# runs: nightly
# classes: PIL.ImageDraw.ImageDraw
from PIL import Image, ImageDraw
image = Image.new('L', (8, 8))
draw = ImageDraw.Draw(image)
# %%
draw.line((0, 0, 7, 7), fill=9)
# %%
draw.rectangle((1, 1, 3, 3), fill=5)
print(np.asarray(image).sum())

# case: frames read from a GIF file
# classes: imageio.core.util.Array
import imageio, imageio.v3 as iio
iio.imwrite('a.gif', [np.full((4, 4, 3), 60 * at, 'u1') for at in range(3)])
frame = imageio.core.util.Array(iio.imread('a.gif', index=1), {'name': 'first'})
# %%
frame[0, 0] = 255
frame.meta['step'] = 2
# %%
iio.imwrite('b.png', frame)
print(iio.imread('b.png').sum(), dict(frame.meta))

# loaded: skimage.transform skimage.measure albumentations
# part: libraries-3.14
# runs: nightly
import numpy as np
image = np.random.default_rng(0).integers(0, 255, (16, 16, 3), 'u1')

# case: geometric transforms and regions
# classes: skimage.transform.AffineTransform skimage.transform.SimilarityTransform
# classes: skimage.measure._regionprops.RegionProperties
from skimage import measure, transform
affine, similar = transform.AffineTransform(shear=0.1), transform.SimilarityTransform(scale=2)
region = measure.regionprops(measure.label(image[..., 0] > 99))[0]
# %%
affine.params[0, 2] = 3
print(region.area)
# %%
print(transform.warp(image, affine + similar).sum(), region.centroid)

# case: random augmentations
# classes: albumentations.Compose albumentations.RandomCrop albumentations.OneOf
# classes: albumentations.HorizontalFlip
import albumentations as A
crop, flip = A.RandomCrop(8, 8), A.HorizontalFlip()
either = A.OneOf([A.RandomBrightnessContrast(), A.GaussNoise()], p=1)
augment = A.Compose([crop, flip, either], seed=0)
# %%
crop.height = 6
print(augment(image=image)['image'].sum())
# %%
print([augment(image=image)['image'].sum() for _ in range(3)])

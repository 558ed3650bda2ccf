# loaded: cv2
# runs: nightly
import numpy as np
image = np.random.default_rng(0).integers(0, 255, (16, 16, 3), 'u1')

# case: drawing with OpenCV
# libraries: cv2
import cv2
part = image[4:12, 4:12]
# %%
cv2.rectangle(part, (1, 1), (5, 5), (0, 255, 0), -1);
# %%
print(cv2.cvtColor(image, cv2.COLOR_BGR2GRAY).sum())

# case: seed and threads of OpenCV
# known failure: The state of OpenCV's random generator is reset by a move.
# libraries: cv2
import cv2
cv2.setRNGSeed(3)
cv2.setNumThreads(3)
# %%
print(cv2.randu(np.zeros(2), 0, 1))
# %%
print(cv2.randu(np.zeros(2), 0, 1), cv2.getNumThreads())

# case: native algorithms of OpenCV
# classes: cv2.CLAHE cv2.BackgroundSubtractorMOG2 cv2.KalmanFilter
# pins: background:
import cv2
contrast, background, kalman = cv2.createCLAHE(), cv2.createBackgroundSubtractorMOG2(), cv2.KalmanFilter(2, 1)
# %%
contrast.setClipLimit(2), background.apply(image);
# %%
print(contrast.apply(image[..., 0]).sum(), background.apply(image).sum(), kalman.predict())

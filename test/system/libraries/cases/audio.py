# loaded: soundfile librosa.filters librosa.core.spectrum
# runs: nightly
import numpy as np
sound = np.sin(np.arange(2048) / 5).astype('float32')

# case: spectrogram
# libraries: librosa
import librosa
spectrum = librosa.stft(sound, n_fft=256)
# %%
spectrum[20:] = 0
bands = librosa.filters.mel(sr=8000, n_fft=256, n_mels=8)
# %%
print(librosa.power_to_db(bands @ abs(spectrum) ** 2).mean())

# case: sound file read in blocks
# classes: soundfile.SoundFile
# pins: file:
import soundfile
soundfile.write('a.wav', sound, 8000)
file = soundfile.SoundFile('a.wav')
# %%
print(file.read(3))
# %%
print(file.read(3))

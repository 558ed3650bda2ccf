"""safetensors: closed files."""

from ..pickling.ended import ends_when, raises, reduce_unusable

ends_when(raises(lambda file: file.keys(), 'SafetensorError'),
          'builtins.safe_open', 'safetensors._safetensors_rust.safe_open')(reduce_unusable)

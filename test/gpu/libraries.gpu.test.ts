import { test } from 'uvu';
import * as assert from 'uvu/assert';
import { gpuUuidsByPid } from '../../live/agent/gpu/nvidia-smi.ts';
import { OneHost } from './one-host.ts';

/** A library as CuPy is one: its import starts CUDA, and it unpickles an array by uploading it. */
const LIBRARY = `%%writefile cardlib.py
from ctypes import CDLL, byref, c_size_t, c_uint64, c_void_p, create_string_buffer
cuda = CDLL('libcuda.so.1')
cuda.cuInit(0)

class Array:
    __slots__ = ('pointer', 'nbytes')
    __cuda_array_interface__ = property(lambda self: {'data': (self.pointer.value, False)})

    def __init__(self, content):
        context, self.pointer, self.nbytes = c_void_p(), c_uint64(), len(content)
        assert cuda.cuDevicePrimaryCtxRetain(byref(context), 0) == 0, 'no card'
        cuda.cuCtxSetCurrent(context)
        assert cuda.cuMemAlloc_v2(byref(self.pointer), c_size_t(self.nbytes)) == 0
        cuda.cuMemcpyHtoD_v2(self.pointer, content, c_size_t(self.nbytes))

    def get(self):
        content = create_string_buffer(self.nbytes)
        assert cuda.cuMemcpyDtoH_v2(content, self.pointer, c_size_t(self.nbytes)) == 0
        return content.raw

    def __reduce__(self):
        return Array, (self.get(),)
`;

/** What the helper does after a record was lost, as on a full disk. */
const LOSE_RECORD =
  "__import__('nbos').save.__globals__['write_record'].__globals__['forget_captured']()";

test('GPU arrays of an unknown library wait for a lease to load, and survive eviction', async () => {
  const host = await OneHost.up();
  try {
    const notebook = await host.notebook();
    await notebook.printed(LIBRARY);
    await notebook.printed("import cardlib; a = cardlib.Array(b'abc'); plain = 1");
    await notebook.printed("class Box: pass\nbox = Box(); box.a = cardlib.Array(b'd'); del Box");
    await host.evict();
    assert.equal([...(await gpuUuidsByPid()).keys()], []);
    assert.is(await notebook.printed('print(a.get())'), "b'abc'");

    const { status, stderr } = await host.system.nbos(['sleep', notebook.id]);
    assert.is(status, 0, stderr);
    assert.is(
      await notebook.printed('# nbos: gpus=0\nimport gc; gc.collect(); plain += 1; print(plain)'),
      '2',
    );
    assert.equal([...(await gpuUuidsByPid()).keys()], []);
    await notebook.printed(`# nbos: gpus=0\n${LOSE_RECORD}`);
    assert.is(await notebook.printed('print(a.get(), plain, box.a.get())'), "b'abc' 2 b'd'");
  } finally {
    await host.stop();
  }
});

test.run();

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

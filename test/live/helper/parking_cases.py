"""Rules of parking for machines that the tests do not have. The argument is live/helper."""

import importlib
import sys
import tempfile
from pathlib import Path
from unittest import mock

sys.path.insert(0, sys.argv[1])
cgroups = importlib.import_module('nbos_helper.cgroups')
checkpointer = importlib.import_module('nbos_helper.gpu.checkpointer')

with tempfile.TemporaryDirectory() as root:
    for name, text in {'proc/self/cgroup': '0::/job/step', 'sys/fs/cgroup/job/memory.max': '900',
                       'sys/fs/cgroup/job/memory.stat': 'anon 200',
                       'sys/fs/cgroup/job/step/memory.max': 'max'}.items():
        Path(root, name).parent.mkdir(parents=True, exist_ok=True)
        Path(root, name).write_text(text)
    print('room', cgroups.host_room(root))

driver = mock.Mock(
    cuDriverGetVersion=lambda version: setattr(version._obj, 'value', 13000),
    cuDeviceGetCount=lambda count: setattr(count._obj, 'value', 3),
    cuDeviceGetUuid_v2=lambda uuid, device: setattr(uuid, 'raw', bytes([device] * 16)) or 0)
for machine in ('x86_64', 'aarch64'):
    with mock.patch('os.uname', return_value=mock.Mock(machine=machine)):
        print(machine, importlib.reload(checkpointer).can_checkpoint(driver))

one, two = ('GPU-' + '-'.join(byte * n for n in (4, 2, 2, 2, 6)) for byte in ('01', '02'))
with mock.patch('ctypes.CDLL', return_value=driver), \
        mock.patch.object(checkpointer, 'bring_back', side_effect=[1, 0]) as restore:
    checkpointer.restore([], pairs=[[one, two], [two, one]])
for call in restore.call_args_list:
    print('pairs', *(old[-1] + new[-1] for old, new in call.args[2]))

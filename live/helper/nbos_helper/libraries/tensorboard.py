"""TensorBoard: its server, and the writers of PyTorch and tensorboardX."""

from typing import Any

from ..pickling.calls import with_attributes
from ..support import COMPARED, SERVICE_THREADS, VIEWERS, reduces

COMPARED['torch.utils.tensorboard.writer.SummaryWriter'] = ('log_dir',)
SERVICE_THREADS.update(('tensorboard', 'tensorboardX'))
VIEWERS.update(dict.fromkeys((b'tensorboard', b'tensorboard.main'), 'TensorBoard'))


@reduces('torch.utils.tensorboard.writer.SummaryWriter', 'tensorboardX.writer.SummaryWriter')
def reduce_summary_writer(pickler: Any, writer: Any) -> tuple:
    """As after `close()`: its next entry begins a new event file in the same folder."""
    if writer.all_writers is None:
        return with_attributes(writer)
    # The process may end without another chance to write what is queued.
    writer.flush()
    pickler.findings.writes.update(map(str, writer.all_writers))
    return with_attributes(writer, file_writer=None, all_writers=None, purge_step=None)

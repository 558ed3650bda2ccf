"""joblib: its workers wait for the next call, and are started again where they are missing."""

from ..support import SERVICE_PROCESSES, SERVICE_THREADS

SERVICE_THREADS.update(('joblib', 'loky'))
SERVICE_PROCESSES.update((b'joblib.externals.loky', b'loky.backend'))

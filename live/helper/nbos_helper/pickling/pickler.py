"""Pickling one or more roots (names, classes) of the state.

The C pickler does the work and asks us by `reducer_override` for everything but plain containers
and scalars. (`persistent_id` would be asked for each integer too: three times the time for a list
of them.) Whatever refuses to be pickled becomes a placeholder in its place, found in three steps,
each slower and more thorough: by its type; by trying each object's `__reduce_ex__`; by a pickler in
Python that takes back what it wrote for the innermost object that failed.
"""

import copyreg
import io
import pickle
import signal
import sys
import threading
import time
import types

from .addresses import HOLDS_ID, has_address
from .made_again import leave_in_library, plain_reduction
from .memo import Memo
from .shared_nans import NAN_IN_PICKLE, nan_owner
from ..budget import BUDGET
from ..buffers.memory import PICKLE_PROTOCOL
from ..cgroups import host_room
from ..naming import is_installed, type_name
from ..room import MAX_MEMORY_SHARE, MEMORY_CHECK_BYTES, NO_MEMORY, NoMemory
from .set_order import FROZENSET_IN_PICKLE, SET_IN_PICKLE, orders_of_sets
from ..wire import Placeholder, user_namespace
from .side_effects import SideEffect

# Depth of nesting that the Python pickler follows, and the stack of the thread that it runs in.
DEEP_RECURSION = 120_000
DEEP_STACK_BYTES = 512 * 1024 * 1024
# A dict or set that another thread changes meanwhile is tried again.
CHANGED_TRIES = 3
# For one call of user code, `__getstate__` for one.
UNIT_SECONDS = 2.0
# An installed library gets this multiple, because one call may copy gigabytes.
LIBRARY_FACTOR = 15
# The start of the stored reason for an object that has no description of its own.
UNPICKLABLE = 'object of type '
# After every REDUCED_A_CHECK objects that need a reducer, the budget is charged REDUCED_BYTES.
REDUCED_A_CHECK = 64
REDUCED_BYTES = 64 * REDUCED_A_CHECK
# The C pickler writes frames of about this size. A larger piece is one long string.
FRAME_BYTES = 64 * 1024
# With its memo, a pickle takes at most about this multiple of its size. Any further loss of free
# memory has another cause, such as copies of GPU state or other processes.
MAX_MEMORY_A_BYTE = 32
OWN_PACKAGE = __name__.partition('.')[0]
PLAIN_TYPES = frozenset(pickle._Pickler.dispatch) - {types.FunctionType, type}


class TooSlow(BaseException):
    """User code inside pickling took too long; not an Exception, so that it is not swallowed."""


class SharedLate(Exception):
    """Found too late that two things share memory; the next attempt knows."""


class Findings:
    """What a pickler tells beside its bytes."""

    def __init__(self):
        self.buffers = []
        # reasons of what was replaced by placeholders, and whether this process has some of it
        self.notes = []
        self.has_refused = False
        # what a new process would lack for that, as keys of `CAUSES` in loss.py
        self.causes = set()
        # how values that do travel will differ in a new process; each keeps the process
        self.remarks = []
        # paths that a process opens for writing when it loads what was met
        self.writes = set()
        # met an object that its library cannot open in a sandbox, without writing
        self.load_writes = False
        # met an object that code of the user's, or of an untested library, loads
        self.load_runs_code = False
        # path -> FileIdentity, of the files that were met open or mapped
        self.files = {}
        # classes of untested libraries whose own code has pickled their objects
        self.opaque = set()
        # ids of classes referred to, names that functions use, file name -> source of a cell
        self.classes = set()
        self.globals = set()
        self.sources = {}
        # ids of objects that count as met, beside those in the memo
        self.also = set()
        # ids of Keras objects whose attributes are already in the state of another object
        self.included = set()
        # ids of StorageMemory written as bytes
        self.storages = set()
        # cards that a process needs to load what was met
        self.cards = 0
        # the `GpuRange` of each storage and array on a GPU
        self.gpu_ranges = []
        # met an object that its library can load only onto a GPU
        self.needs_gpu = False
        # met an object whose class replaces or drops attributes when it is pickled
        self.converts = False
        # met something that the namespace itself holds
        self.near_namespace = False


class CountedFile(io.BytesIO):
    """Checks time and memory on writes, because the C pickler calls no hook for containers."""

    unspent = 0
    check_at = MEMORY_CHECK_BYTES
    first_room: 'int | None' = None

    def check_room(self, nbytes: int) -> None:
        room = host_room()
        if self.first_room is None:
            self.first_room = room
        taken = min(self.first_room - room, MAX_MEMORY_A_BYTE * self.tell())
        if taken + nbytes > MAX_MEMORY_SHARE * self.first_room:
            raise NoMemory
        self.check_at = self.tell() + nbytes + MEMORY_CHECK_BYTES

    def write(self, content) -> int:
        nbytes = memoryview(content).nbytes
        if self.tell() + nbytes >= self.check_at:
            self.check_room(nbytes)
        written = super().write(content)
        self.unspent += min(written, FRAME_BYTES)
        if self.unspent >= FRAME_BYTES:
            self.unspent = 0
            # The unit's skeleton will be a second copy.
            BUDGET.hold_copies(2 * max(written, FRAME_BYTES))
            BUDGET.spend_on_objects(FRAME_BYTES)
        return written


class ReducerOverride:
    """The part that the C pickler and the Python one have in common."""

    careful = False
    reduced = 0

    def reducer_override(self, obj):
        self.reduced += 1
        if self.reduced % REDUCED_A_CHECK == 0:
            BUDGET.spend_on_objects(REDUCED_BYTES)
        try:
            handler = self.run.handlers[type(obj)]
        except KeyError:
            handler = self.run.handler_of(type(obj))
        if handler is None:
            return self.reduce_carefully(obj) if self.careful else NotImplemented
        if not self.careful:
            return handler(self, obj)
        try:
            reduced = handler(self, obj)
        # At the end of the stack, Python 3.15 cannot match a tuple of classes.
        except RecursionError:
            raise
        except (SharedLate, NoMemory):
            raise
        except BaseException as error:
            return self.refused(obj, error)
        return self.reduce_carefully(obj) if reduced is NotImplemented else reduced

    def reduce_carefully(self, obj):
        cls = type(obj)
        if issubclass(cls, type) or cls is types.FunctionType:
            return NotImplemented
        if cls in self.run.registry.refused_types:
            return self.refused(obj, self.run.registry.refused_types[cls])
        try:
            reduce = copyreg.dispatch_table.get(cls)
            value = obj.__reduce_ex__(PICKLE_PROTOCOL) if reduce is None else reduce(obj)
            if isinstance(value, str):
                return NotImplemented
            if not (isinstance(value, tuple) and 2 <= len(value) <= 6 and callable(value[0])
                    and isinstance(value[1], tuple)):
                raise TypeError(f'__reduce__ of {type_name(cls)} gave {type(value).__name__}')
            return value
        except SideEffect:
            raise
        except BaseException as error:
            # A deep structure is no fault of its objects: the deep thread tries again.
            if isinstance(error, RecursionError) and not self.run.deep:
                raise
            if isinstance(error, (TooSlow, RecursionError)):
                self.run.registry.refused_types[cls] = str(error) or type(error).__name__
            plain = plain_reduction(obj) if isinstance(error, NotImplementedError) else None
            return plain or self.refused(obj, error)

    def refused(self, obj, error):
        BUDGET.raise_if_over()
        reason = error if isinstance(error, str) else f'{type(error).__name__}: {error}'
        return self.placeholder(UNPICKLABLE + type_name(type(obj)), reason[:300])

    def leave_behind(self, note: str, cause: str = 'unsaved') -> None:
        """By default the loss is silent: nothing in the loaded value raises an error for it."""
        self.findings.has_refused = True
        self.findings.notes.append(note)
        self.findings.causes.add(cause)

    def placeholder(self, what: str, reason: str, cause: str = 'placeholder') -> tuple:
        self.leave_behind(f'{what}: {reason}', cause)
        return Placeholder, (what, reason)


class StatePickler(ReducerOverride, pickle.Pickler):
    """With `careful`, objects are reduced under guard."""

    def __init__(self, run, file, careful):
        self.run = run
        self.findings = Findings()
        self.careful = careful
        # Not a method of ours: that would be a cycle, and keep the user's objects alive.
        super().__init__(file, PICKLE_PROTOCOL, buffer_callback=self.findings.buffers.append)


class NanPickler(StatePickler):
    """Slower, and so used only once a pickle has turned out to hold a NaN."""

    persistent_id = staticmethod(nan_owner)


class PatientPickler(ReducerOverride, pickle._Pickler):
    """In Python: what fails is taken back to the innermost object that failed."""

    careful = True
    persistent_id = staticmethod(nan_owner)

    def __init__(self, run, file, careful=True):
        self.run = run
        self.findings = Findings()
        self.file = file
        super().__init__(file, PICKLE_PROTOCOL, buffer_callback=self.findings.buffers.append)

    def reducer_override(self, obj):
        # The C pickler does not ask about these.
        return NotImplemented if type(obj) in PLAIN_TYPES else super().reducer_override(obj)

    def dump(self, obj):
        # without framing, so that the end of the file is where writing goes on
        self.write(pickle.PROTO + bytes([PICKLE_PROTOCOL]))
        self.save(obj)
        self.write(pickle.STOP)

    def save(self, obj, save_persistent_id=True):
        if obj is self.run.user_ns:
            return self.save_reduce(user_namespace, (), obj=obj)
        at, memoized, buffers = self.file.tell(), len(self.memo), len(self.findings.buffers)
        try:
            super().save(obj, save_persistent_id)
        except RecursionError:
            raise
        except (SharedLate, NoMemory):
            raise
        except BaseException as error:
            BUDGET.raise_if_over()
            self.file.seek(at)
            self.file.truncate()
            while len(self.memo) > memoized:
                self.memo.popitem()
            del self.findings.buffers[buffers:]
            self.save_reduce(*self.refused(obj, error), obj=obj)


class Dump:
    """The result of pickling roots: the bytes (`body`), the pickler's findings and its memo."""

    __slots__ = (
        'roots', 'body', 'findings', 'pickler', 'careful', 'skeleton', 'digest', 'hashes', 'views',
        'ids', 'reasons',
    )

    def __init__(self, roots, body, pickler):
        self.roots = roots
        self.body = body
        self.pickler = pickler
        self.findings = pickler.findings
        self.careful = pickler.careful
        self.ids = None

    def memo(self) -> Memo:
        if self.ids is None:
            self.ids = Memo(self.pickler)
        return self.ids


def dump_roots(run, roots, items, careful):
    """Pickles `items`; `careful` when the plain way is known to fail. Raises only PutOff."""
    hopeless = run.registry.hopeless
    error = None
    for kind, key, value in items:
        if kind == 'n':
            leave_in_library(run, key, value)
    known = hopeless.get(roots[0]) if len(roots) == 1 else None
    if known is not None and known[0] == id(items[0][2]):
        error = known[1]
    for step in THOROUGHLY[careful:] if error is None else ():
        try:
            body, pickler = try_again(step, run, items)
            break
        except NoMemory:
            body, pickler = pickle_placeholders(run, items, NO_MEMORY)
            break
        except BaseException as raised:
            BUDGET.raise_if_over()
            error = f'{type(raised).__name__}: {raised}'[:300]
    else:
        if len(roots) == 1:
            hopeless[roots[0]] = (id(items[0][2]), error)
        body, pickler = pickle_placeholders(run, items, error)
    BUDGET.check()
    result = Dump(roots, body, pickler)
    run.dumps.append((result, items))
    return result


def pickle_placeholders(run: object, items: list, reason: str) -> tuple:
    stand_ins = [(kind, key, Placeholder('value of ' + key, reason)) for kind, key, _ in items]
    body, pickler = pickle_with(StatePickler, run, stand_ins, True)
    pickler.findings.has_refused = True
    pickler.findings.causes.add('placeholder')
    return body, pickler


THOROUGHLY = (
    lambda run, items: pickle_with(StatePickler, run, items, False),
    lambda run, items: pickle_with(StatePickler, run, items, True),
    lambda run, items: pickle_with(PatientPickler, run, items, True),
    lambda run, items: in_deep_thread(pickle_with, PatientPickler, run, items, True),
)


def try_again(step, run, items):
    """One way of pickling, once more where the reason to fail has passed."""
    for _ in range(CHANGED_TRIES - 1):
        try:
            return step(run, items)
        except (RuntimeError, SharedLate) as error:
            if not is_changing(error):
                raise
    return step(run, items)


def is_changing(error):
    return isinstance(error, SharedLate) or 'changed size' in str(error)


def pickle_with(kind, run, items, careful):
    file = CountedFile()
    pickler = kind(run, file, careful)
    before, run.watch.working = run.watch.working, True
    try:
        pickler.dump(items)
        written = file.getvalue()
        if kind is StatePickler and NAN_IN_PICKLE in written:
            del written, pickler, file
            return pickle_with(NanPickler, run, items, careful)
        if has_address(written):
            pickler.findings.remarks.append(HOLDS_ID)
        if SET_IN_PICKLE in written or FROZENSET_IN_PICKLE in written:
            orders = orders_of_sets(Memo(pickler), pickler.findings.remarks, run.user_ns)
            if orders:
                # A second pickle, which knows the objects of the first.
                pickler.dump(orders)
    finally:
        run.watch.working = before
    # Plain dicts are not asked about; what only the namespace holds shows that it is inside.
    if pickler.findings.near_namespace and issubclass(kind, StatePickler):
        if Memo(pickler).index_of(run.user_ns) >= 0:
            raise ValueError('the namespace itself is inside')
    return file.getvalue(), pickler


def in_deep_thread(work, *arguments):
    """Runs in a thread whose stack takes very deep structures, as linked lists are."""
    results, errors = [], []

    def body():
        try:
            results.append(work(*arguments))
        except BaseException as error:
            errors.append(error.with_traceback(None))

    arguments[1].deep = True
    limit, stack = sys.getrecursionlimit(), threading.stack_size(DEEP_STACK_BYTES)
    sys.setrecursionlimit(max(limit, DEEP_RECURSION))
    try:
        thread = threading.Thread(target=body, daemon=True)
        thread.start()
        thread.join()
    finally:
        sys.setrecursionlimit(limit)
        threading.stack_size(stack)
        arguments[1].deep = False
    if errors:
        # A variable that held the exception would form a cycle with this frame.
        raise errors.pop()
    return results[0]


class SlowCodeWatch:
    """Ends one call of user code inside pickling (`__getstate__`…) that takes too long.

    It looks at the stack from time to time, so large data that pickles for long is left alone.
    Only on the main thread, and only while the user has no timer of this kind running.
    """

    def __init__(self, seconds):
        self.seconds = seconds
        self.working = False
        self.armed = False
        self.frame = None
        self.since = 0.0

    def start(self):
        if threading.current_thread() is not threading.main_thread() or self.seconds <= 0:
            return
        if signal.getitimer(signal.ITIMER_REAL)[0] or signal.getsignal(signal.SIGALRM) is None:
            return
        self.before = signal.signal(signal.SIGALRM, self.look)
        interval = min(self.seconds / 4, 1.0)
        signal.setitimer(signal.ITIMER_REAL, interval, interval)
        self.armed = True

    def stop(self):
        if self.armed:
            signal.setitimer(signal.ITIMER_REAL, 0)
            signal.signal(signal.SIGALRM, self.before)
            self.armed = False
        self.frame = None

    def look(self, number, frame):
        if not self.working:
            self.frame = None
            return
        outermost = None
        while frame is not None and frame.f_code is not pickle_with.__code__:
            if package_of_frame(frame) not in (OWN_PACKAGE, 'pickle'):
                outermost = frame
            frame = frame.f_back
        if frame is None:
            # the work is on another thread
            outermost = None
        if outermost is None or outermost is not self.frame:
            self.frame, self.since = outermost, unqueued_seconds()
        elif unqueued_seconds() - self.since >= self.seconds * 0.75:
            self.end_if_overdue(is_installed(outermost.f_code.co_filename))

    def end_if_overdue(self, is_library: bool) -> None:
        seconds = self.seconds * (LIBRARY_FACTOR if is_library else 1)
        if is_library and unqueued_seconds() - self.since < seconds:
            BUDGET.check()
            return
        self.frame = None
        raise TooSlow(f'pickling it took longer than {seconds:g} s')


def unqueued_seconds() -> float:
    """A clock that stops while this thread waits for a CPU, which is no fault of its code."""
    try:
        with open('/proc/thread-self/schedstat') as file:
            return time.monotonic() - int(file.read().split()[1]) / 1e9
    except OSError:
        return time.monotonic()


def package_of_frame(frame):
    return str(frame.f_globals.get('__name__')).partition('.')[0]

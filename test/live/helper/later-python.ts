/**
 * Start-up code that changes importlib as a later Python may: dotted names take a lock that the
 * helper does not know.
 */
export const UNKNOWN_IMPORT_LOCK = `def _change_importlib():
    import importlib, sys
    machinery = importlib._bootstrap
    unknown = machinery._ModuleLockManager
    def _find_and_load(name, import_, **named):
        with (unknown if '.' in name else machinery._ModuleLockManager)(name):
            load = machinery._find_and_load_unlocked
            return sys.modules.get(name) or load(name, import_, **named)
    _find_and_load.__code__ = _find_and_load.__code__.replace(co_filename='<frozen importlib>')
    machinery._find_and_load = _find_and_load
_change_importlib()
del _change_importlib
`;

# %%
import logging
import sys
logging.basicConfig(level=logging.INFO, stream=sys.stdout, format='%(levelname)s %(name)s: %(message)s')
log = logging.getLogger('shop')
log.info('open')
# %%
log.setLevel(logging.WARNING)
log.info('not shown')
log.warning('shown')
# %%
class Loud(logging.Formatter):
    def format(self, record):
        return super().format(record).upper()
handler = logging.StreamHandler(sys.stdout)
handler.setFormatter(Loud('%(message)s'))
log.addHandler(handler)
log.propagate = False
# %%
log.error('fire')
# %%
records = []
class Keep(logging.Handler):
    def emit(self, record):
        records.append(record.getMessage())
log.addHandler(Keep())
log.error('kept')
# %%
log.error('kept too')
records
# %%
log.removeHandler(handler)
log.error('quiet')
len(log.handlers), records

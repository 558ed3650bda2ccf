"""urllib3: connection pools, their managers, and responses that were read to their end."""

from typing import Any

from ..pickling.calls import Call, with_attributes
from ..pickling.ended import ends_when, reduce_ended
from ..support import TRANSIENT, reduces

MANAGER = 'urllib3.poolmanager.PoolManager'
POOL = 'urllib3.connectionpool.HTTPConnectionPool'
TRANSIENT[MANAGER] = ('pools',)
TRANSIENT[POOL] = ('pool',)


@reduces(MANAGER)
def reduce_manager(pickler: Any, manager: Any) -> tuple:
    """A loaded manager opens its connections again."""
    pools = manager.pools
    return with_attributes(manager, pools=Call(type(pools), pools._maxsize, pools.dispose_func))


@reduces(POOL)
def reduce_pool(pickler: Any, pool: Any) -> tuple:
    """A loaded pool opens its connections again. None stands for a free place in its queue."""
    if pool.pool is None:
        return with_attributes(pool)
    empty = pool.QueueCls(pool.pool.maxsize)
    for _ in range(empty.maxsize):
        empty.put(None)
    return with_attributes(pool, pool=empty)


@ends_when(lambda response: response.isclosed(), 'urllib3.response.HTTPResponse')
def reduce_response(pickler: Any, response: Any) -> tuple:
    """Saves a finished response without its connection pool, which has open sockets."""
    return reduce_ended(pickler, response, _pool=None, _connection=None)

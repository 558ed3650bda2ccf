"""OmegaConf: the resolvers that a cell has registered."""

from ..process.registries import carry_entries

carry_entries('resolvers of OmegaConf', 'omegaconf.basecontainer', 'BaseContainer', '_resolvers')

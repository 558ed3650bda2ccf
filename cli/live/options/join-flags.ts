import { flag, type OptionTable, word } from '../../arguments.ts';

/** What `nbos agent` takes beside its host and data when it joins from another machine. */
export const JOIN_FLAGS: OptionTable = {
  join: word("tcp://HOST:PORT of the gateway's --listen; for two gateways: A:PORT,B:PORT"),
  keys: word('file of this host, made by nbos keys on the machine of the gateway'),
  advertise: word('ADDRESS[:PORT] at which other hosts reach this one (default: towards --join)'),
  listen: word(
    'ADDRESS[:PORT] to listen on for other hosts (default: that of --advertise, any port)',
  ),
  config: word('site file, as for the gateway'),
  set: { type: 'array', string: true, requiresArg: true, describe: 'options as key=value …' },
  'trust-network': flag('let a host join whose kernels are plain processes'),
};

/** Those that mean something with --join only. */
export const JOIN_OPTIONS = Object.keys(JOIN_FLAGS).filter((name) => name !== 'join');

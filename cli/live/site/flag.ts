import { word } from '../../arguments.ts';

/** `--config` of the commands that work beside a gateway; `gatewayData` reads it. */
export const SITE_FLAG = word("site file that names the gateway's data directory");

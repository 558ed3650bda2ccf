import { helperFolder } from '../../live/helper/helper-folder.ts';

/** Python that loads the stand-in as a kernel does. Its arguments are the socket and a directory. */
export const LOAD_STAND_IN = `import ctypes, os, sys
sys.path.insert(0, ${JSON.stringify(helperFolder())})
from nbos_helper.gpu import checkpointer, driver, room, stand_in
room.offer_room(*sys.argv[1:3])`;

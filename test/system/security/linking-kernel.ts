/** In the place of its own sockets this kernel puts links to those of its neighbour. */
export const LINKS = `
import json, os, sys, time
own = json.load(open(sys.argv[1]))['ip']
for port in range(1, 6):
    os.symlink('%s-%d' % (sys.argv[2], port), '%s-%d' % (own, port))
time.sleep(60)
`;

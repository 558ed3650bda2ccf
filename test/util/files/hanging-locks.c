// A preloaded library under which the locks of files below /dev/shm hang while HANGS exists, as on
// NFS without a lock service.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

static int after_hanging(const char *name, int file, int command, va_list more) {
  struct stat status, share;
  bool is_on_share = command == F_OFD_SETLK && fstat(file, &status) == 0 &&
                     stat("/dev/shm", &share) == 0 && status.st_dev == share.st_dev;
  while (is_on_share && access(getenv("HANGS"), F_OK) == 0) usleep(10'000);
  int (*next)(int, int, ...) = dlsym(RTLD_NEXT, name);
  return next(file, command, va_arg(more, void *));
}

#define HANGING(name)                                        \
  int name(int file, int command, ...) {                     \
    va_list more;                                            \
    va_start(more);                                          \
    int result = after_hanging(#name, file, command, more);  \
    va_end(more);                                            \
    return result;                                           \
  }

HANGING(fcntl)
HANGING(fcntl64)

#define _GNU_SOURCE
#include "machine.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

const int card_count = CARDS;

size_t card_bytes(int card) {
  static const size_t sizes_mb[] = {CARD_MB};
  return sizes_mb[card % (sizeof sizes_mb / sizeof *sizes_mb)] << 20;
}

long setting(const char *name) {
  char path[sizeof MACHINE + 64], text[32] = "";
  snprintf(path, sizeof path, MACHINE "/settings/%s", name);
  int file = open(path, O_RDONLY | O_CLOEXEC);
  if (file < 0) return 0;
  if (read(file, text, sizeof text - 1) < 0) abort();
  close(file);
  return atol(text);
}

int unsupported_call(const char *name) {
  if (setting("names_unsupported")) fprintf(stderr, "the pretend driver lacks %s\n", name);
  return 801;
}

static char own_path[] = MACHINE "/users/XXXXXX";
static int own_file = -1;

unsigned char uuid_byte(int card) { return 0xa0 + card; }

int can_open(int card) {
  char path[32];
  snprintf(path, sizeof path, "/dev/nvidia%d", card);
  int file = open(path, O_RDWR | O_CLOEXEC);
  // The cgroup is asked first. ENXIO comes after it, because no real driver is behind the file.
  if (file < 0) return errno == ENXIO;
  close(file);
  return 1;
}

void publish(const struct usage *usage) {
  if (own_file < 0) {
    own_file = mkostemp(own_path, O_CLOEXEC);
    // The lock ends with the process, and tells its id in the namespace of whoever asks.
    struct flock lock = {.l_type = F_WRLCK};
    if (own_file < 0 || fchmod(own_file, 0644) || fcntl(own_file, F_SETLK, &lock)) abort();
  }
  if (pwrite(own_file, usage, sizeof *usage, 0) < 0) abort();
}

int other_users(struct user users[MOST_USERS]) {
  int count = 0;
  DIR *folder = opendir(MACHINE "/users");
  for (struct dirent *entry; (entry = readdir(folder));) {
    // Closing a second descriptor of this process's own file would end its lock.
    if (entry->d_name[0] == '.' || !strcmp(entry->d_name, basename(own_path))) continue;
    int file = openat(dirfd(folder), entry->d_name, O_RDONLY | O_CLOEXEC);
    struct flock lock = {.l_type = F_RDLCK};
    struct usage usage = {0};
    int lives = file >= 0 && !fcntl(file, F_GETLK, &lock) && lock.l_type != F_UNLCK;
    if (lives && read(file, &usage, sizeof usage) > 0)
      for (int card = 0; card < card_count && count < MOST_USERS; card++)
        if (usage.bytes[card] > 0)
          users[count++] = (struct user){lock.l_pid, card, usage.bytes[card], usage.workers[card] > 0};
    if (file >= 0) close(file);
  }
  closedir(folder);
  return count;
}

size_t used_by_others(int card) {
  struct user users[MOST_USERS];
  size_t sum = 0;
  for (int at = other_users(users); at-- > 0;)
    if (users[at].card == card) sum += users[at].bytes;
  return sum;
}

int others_working(int card) {
  struct user users[MOST_USERS];
  int count = 0;
  for (int at = other_users(users); at-- > 0;) count += users[at].card == card && users[at].is_working;
  return count;
}

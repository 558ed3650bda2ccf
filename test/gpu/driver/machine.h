// The pretend machine: its cards, and who has memory on them. Both are files in the folder MACHINE,
// so that all processes and containers see the same.
#include <stddef.h>
#include <sys/types.h>

enum { MOST_CARDS = 16, MOST_USERS = 256 };

// Both are set when the libraries are built.
extern const int card_count;
size_t card_bytes(int card);

// The number in the file MACHINE/settings/NAME, or 0. README.md lists the names.
long setting(const char *name);

// The body of every call that is not imitated. Returns CUDA_ERROR_NOT_SUPPORTED.
int unsupported_call(const char *name);

// One process on one card.
struct user {
  pid_t pid;
  int card;
  size_t bytes;
  int is_working;
};

// The UUID of a card is 16 times the byte 0xa0 + its number.
unsigned char uuid_byte(int card);

// Whether this process may open /dev/nvidiaN. A devices cgroup refuses with EPERM.
int can_open(int card);

// What one process has on each card, and how many of its threads compute there.
struct usage {
  size_t bytes[MOST_CARDS];
  int workers[MOST_CARDS];
};

// Publishes this process's usage. The entry ends with the process.
void publish(const struct usage *usage);

// Lists all other living processes; returns how many entries it wrote.
int other_users(struct user users[MOST_USERS]);

size_t used_by_others(int card);

// How many other processes compute on the card.
int others_working(int card);

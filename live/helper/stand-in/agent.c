// Sends requests to the host's agent, which answers them in agent/kernel/room/channel.ts.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "stand-in.h"

enum { MAX_LINE = 48 };

// Connects through a file descriptor, because the socket's path may be too long for an address.
static int connect_to_agent(int link) {
  const char *path = getenv("NOTEBOOKOS_GPU_ROOM");
  int file = path ? open(path, O_PATH | O_CLOEXEC) : -1;
  if (file < 0) return -1;
  struct sockaddr_un address = {AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d", file);
  int result = connect(link, (struct sockaddr *)&address, sizeof address);
  close(file);
  return result;
}

// Waits for the agent's answer. A signal such as Ctrl-C ends the wait, but routine signals are
// blocked. There is no timeout, because the cell may be waiting for its turn. If the agent exits,
// the socket closes.
static int is_answered(int link) {
  sigset_t blocked;
  sigprocmask(SIG_BLOCK, NULL, &blocked);
  sigaddset(&blocked, SIGCHLD);
  sigaddset(&blocked, SIGPROF);
  sigaddset(&blocked, SIGWINCH);
  return ppoll(&(struct pollfd){link, POLLIN}, 1, NULL, &blocked) == 1;
}

// Sends the request in `line`, and overwrites it with the answer, which is empty after any error.
static void ask(char line[MAX_LINE]) {
  int callers_errno = errno;
  ssize_t length = strlen(line), answered = 0;
  int link = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (link >= 0) {
    int is_sent = connect_to_agent(link) == 0 && send(link, line, length, MSG_NOSIGNAL) == length;
    if (is_sent && is_answered(link)) answered = recv(link, line, MAX_LINE - 1, 0);
    close(link);
  }
  line[answered > 0 ? answered : 0] = 0;
  errno = callers_errno;
}

int gets_room(size_t mb, int extra_mb) {
  char line[MAX_LINE];
  snprintf(line, sizeof line, "%zu+%d\n", mb, extra_mb);
  ask(line);
  return line[0] == 'y';
}

// Parses the digits at `*text`, and skips the separator after them. Avoids strtol and sscanf: newer
// C libraries rename these symbols, so the result would not load with an older C library.
static long read_number(const char **text) {
  long number = 0;
  for (; **text >= '0' && **text <= '9'; ++*text) number = 10 * number + **text - '0';
  if (**text) ++*text;
  return number;
}

struct neighbours nbos_neighbours(void) {
  char line[MAX_LINE] = "?\n";
  const char *text = line;
  ask(line);
  long idle_mb = read_number(&text);
  return (struct neighbours){idle_mb, read_number(&text)};
}

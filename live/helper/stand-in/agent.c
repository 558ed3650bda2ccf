// Sends requests to the agent, which answers them in kernel/memory-requests/request-socket.ts.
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
// The agent's answer while it has too many of this kernel's requests, and the pause after it.
enum { ASK_LATER = 'w', PAUSE_NS = 200 * 1000 * 1000 };

// Connects through a file descriptor, because the socket's path may be too long for an address.
// Returns 0, or the number of the error.
static int connect_to_agent(int link) {
  const char *path = getenv("NOTEBOOKOS_GPU_ROOM");
  int file = path ? open(path, O_PATH | O_CLOEXEC) : -1;
  if (file < 0) return ENOENT;
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d", file);
  int error = connect(link, (struct sockaddr *)&address, sizeof address) ? errno : 0;
  close(file);
  return error;
}

// Waits until `link` is readable or `timeout` has passed, and returns false after Ctrl-C. Ctrl-C in
// a terminal does not pass through the agent, so SIGINT must end the wait. Every other signal with
// a handler, such as a timer's, is put off. Signals without a handler still end the process.
static bool wait_for(int link, const struct timespec *timeout) {
  sigset_t blocked;
  sigprocmask(SIG_BLOCK, NULL, &blocked);
  for (int number = 1; number < NSIG; number++) {
    struct sigaction action;
    if (number != SIGINT && sigaction(number, NULL, &action) == 0 && action.sa_handler != SIG_DFL)
      sigaddset(&blocked, number);
  }
  return ppoll(&(struct pollfd){.fd = link, .events = POLLIN}, 1, timeout, &blocked) >= 0;
}

// Sends the request, and writes the answer, which is empty after any error. There is no timeout,
// because the cell may be waiting for its turn. If the agent exits, the socket closes.
static void ask_once(const char *request, char answer[MAX_LINE]) {
  memset(answer, 0, MAX_LINE);
  int link = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (link < 0) return;
  int error = connect_to_agent(link);
  if (error == EAGAIN) answer[0] = ASK_LATER;
  if (error == 0) {
    // Sending fails if the agent has already answered ASK_LATER and closed the socket.
    bool is_sent = send(link, request, strlen(request), MSG_NOSIGNAL) > 0;
    if (!is_sent || wait_for(link, NULL)) recv(link, answer, MAX_LINE - 1, 0);
  }
  close(link);
}

// Returns false if the request should be repeated, and has paused for that.
static bool ask(const char *request, char answer[MAX_LINE]) {
  int callers_errno = errno;
  ask_once(request, answer);
  bool is_final = answer[0] != ASK_LATER || !wait_for(-1, &(struct timespec){0, PAUSE_NS});
  errno = callers_errno;
  return is_final;
}

enum room ask_for_room(size_t mb, int extra_mb) {
  char request[MAX_LINE], answer[MAX_LINE];
  snprintf(request, sizeof request, "%zu+%d\n", mb, extra_mb);
  if (!ask(request, answer)) return UNDECIDED;
  return answer[0] == 'y' ? MADE : REFUSED;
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
  char answer[MAX_LINE];
  const char *text = answer;
  while (!ask("?\n", answer)) continue;
  long idle_mb = read_number(&text);
  return (struct neighbours){idle_mb, read_number(&text)};
}

long nbos_neighbours_mb(void) {
  char answer[MAX_LINE];
  const char *text = answer;
  while (!ask("*\n", answer)) continue;
  return read_number(&text);
}

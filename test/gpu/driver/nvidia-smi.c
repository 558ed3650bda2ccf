// nvidia-smi --query-gpu=FIELDS or --query-compute-apps=FIELDS, with -i, as CSV without header.
// Also one sample of nvidia-smi pmon.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "machine.h"

static const char *uuid_of(int card) {
  static char text[] = "GPU-xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";
  for (int at = 4, digit = 0; text[at]; at++)
    if (text[at] != '-') text[at] = "0123456789abcdef"[uuid_byte(card) >> (digit++ % 2 ? 0 : 4) & 15];
  return text;
}

static void print_field(const char *name, struct user of) {
#define IS(field) !strcmp(name, field)
  if (IS("index")) printf("%d", of.card);
  else if (IS("uuid") || IS("gpu_uuid")) printf("%s", uuid_of(of.card));
  else if (IS("pci.bus_id")) printf("00000000:F%X:1F.7", of.card);
  else if (IS("name")) printf("Pretend A100");
  else if (IS("driver_version")) printf("%d.0", DRIVER);
  else if (IS("memory.total")) printf("%zu", card_bytes(of.card) >> 20);
  else if (IS("memory.used")) printf("%zu", used_by_others(of.card) >> 20);
  else if (IS("memory.free")) printf("%zu", (card_bytes(of.card) - used_by_others(of.card)) >> 20);
  else if (IS("temperature.gpu")) printf("41");
  else if (IS("pstate")) printf("P0");
  else if (IS("gpu_recovery_action")) printf("None");
  else if (IS("mig.mode.current")) printf("Disabled");
  else if (IS("compute_mode")) printf(setting("exclusive") ? "Exclusive_Process" : "Default");
  else if (IS("pid")) printf("%d", of.pid);
  else if (IS("process_name")) printf("python");
  else if (setting("hides_memory")) printf("[N/A]");
  else if (IS("used_memory") || IS("used_gpu_memory")) printf("%zu", of.bytes >> 20);
  else printf("[N/A]");
}

static void print_line(const char *fields, struct user of) {
  char *rest = strdup(fields);
  while (rest) {
    print_field(strsep(&rest, ","), of);
    printf(rest ? ", " : "\n");
  }
}

static int print_monitor(void) {
  struct user users[MOST_USERS];
  puts("# gpu         pid   type     sm    mem    enc    dec    command");
  puts("# Idx           #    C/G      %      %      %      %    name");
  for (int at = other_users(users); at-- > 0;) {
    char busy[16] = "-";
    if (users[at].is_working) sprintf(busy, "%d", 100 / (others_working(users[at].card) ?: 1));
    printf("%5d %10d     C %6s      -      -      -    python\n", users[at].card, users[at].pid, busy);
  }
  return 0;
}

int main(int count, char **words) {
  if (setting("mismatch")) return puts("Failed to initialize NVML: Driver/library version mismatch"), 18;
  if (count > 1 && !strcmp(words[1], "pmon")) return print_monitor();
  const char *gpus = NULL, *apps = NULL, *only = NULL;
  for (int at = 1; at < count; at++) {
    if (!strncmp(words[at], "--query-gpu=", 12)) gpus = words[at] + 12;
    if (!strncmp(words[at], "--query-compute-apps=", 21)) apps = words[at] + 21;
    if (!strcmp(words[at], "-i")) only = words[at + 1];
  }
  struct user users[MOST_USERS];
  int user_count = other_users(users);
  for (int card = 0; card < card_count; card++) {
    if (only && (only[0] == 'G' ? strcmp(only, uuid_of(card)) : atoi(only) != card)) continue;
    if (gpus) print_line(gpus, (struct user){.card = card});
    for (int at = 0; apps && at < user_count; at++)
      if (users[at].card == card) print_line(apps, users[at]);
  }
  return gpus || apps ? 0 : 2;
}

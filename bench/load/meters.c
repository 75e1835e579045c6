/* CPU time and memory of the broker's processes. */
#include "load.h"

#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static double sum_over_pids(double (*measure)(pid_t)) {
    double sum = 0;
    char *end;
    for (const char *at = settings.pids; *at; at = end + (*end != 0)) sum += measure((pid_t)strtol(at, &end, 10));
    return sum;
}

static double cpu_s_of(pid_t pid) {
    clockid_t clock;
    struct timespec used;
    if (clock_getcpuclockid(pid, &clock) != 0 || clock_gettime(clock, &used) != 0) fail("process %d is gone", pid);
    return (double)used.tv_sec + 1e-9 * (double)used.tv_nsec;
}

static double rss_bytes_of(pid_t pid) {
    char path[40];
    snprintf(path, sizeof path, "/proc/%d/statm", pid);
    FILE *file = fopen(path, "r");
    double pages;
    if (file == NULL || fscanf(file, "%*s %lf", &pages) != 1) fail("process %d is gone", pid);
    fclose(file);
    return pages * (double)sysconf(_SC_PAGESIZE);
}

double broker_cpu_s(void) { return sum_over_pids(cpu_s_of); }

double broker_rss_bytes(void) { return sum_over_pids(rss_bytes_of); }

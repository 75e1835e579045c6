/* warren-make-data [FOLDER...]: gives the caller the folder /var/lib/rabbitmq/FOLDER.../warren.
 *
 * RabbitMQ's image starts as root and takes its volume over. Warren's never runs as root, so this setuid program does
 * the one step that needs it (ADR 57). It follows no symbolic link, reads no file and starts no program.
 * It changes the owner of three things only: the folder that it has made; what belongs to RabbitMQ's user inside that
 * folder, because RabbitMQ's image has run in between; and a folder on the way there that the caller could not enter.
 * Without the right to do so, as with `cap_drop`, it ends with 1 and the node says what to do.
 */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { RABBITMQ = 999, DEPTH_MAX = 8, FOLDER = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC };

static int is_name(const char *name) {
    return *name && !strchr(name, '/') && strcmp(name, ".") && strcmp(name, "..");
}

static int give(int file) { return fchownat(file, "", getuid(), (gid_t)-1, AT_EMPTY_PATH); }

/* Takes `name` back from RabbitMQ's user, with all that is in it. Descriptors, not names, say what is changed. */
static int take_back(int parent, const char *name, int depth) {
    struct stat state;
    int file = openat(parent, name, O_PATH | O_NOFOLLOW | O_CLOEXEC), failed = 0;
    if (file < 0 || fstat(file, &state)) return 1;
    if (S_ISDIR(state.st_mode) && depth < DEPTH_MAX) {
        DIR *entries = fdopendir(openat(file, ".", FOLDER));
        if (!entries) return 1;
        for (struct dirent *entry; (entry = readdir(entries));)
            if (is_name(entry->d_name)) failed |= take_back(file, entry->d_name, depth + 1);
        closedir(entries);
    }
    int is_plain = S_ISDIR(state.st_mode) || (S_ISREG(state.st_mode) && state.st_nlink == 1);
    if (is_plain && state.st_uid == RABBITMQ) failed |= give(file) != 0;
    close(file);
    return failed;
}

int main(int count, char **names) {
    int folder = open("/var/lib/rabbitmq", FOLDER);
    for (int next = 1;; next++) {
        /* faccessat asks for the caller, not for root. */
        if (folder < 0 || (faccessat(folder, ".", X_OK, 0) && give(folder))) return 1;
        if (next >= count) break;
        if (!is_name(names[next])) return 1;
        folder = openat(folder, names[next], FOLDER);
    }
    if (mkdirat(folder, "warren", 0750)) return errno != EEXIST || take_back(folder, "warren", 0);
    return give(openat(folder, "warren", FOLDER)) != 0;
}

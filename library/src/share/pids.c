#include "share/pids.h"

#include "share/ledger.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* This is room for more than 30,000 PIDs. Only the pages that the file fills are touched. */
enum { MAX_LIST_BYTES = 256 * 1024 };

/* The file is read with one call. On a full disk dra-plugin overwrites it in place, so two calls could join halves of two lines.
 */
struct recorded_pids pids_read_recorded(void)
{
    int fd = open(PIDS_PATH, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return (struct recorded_pids){nullptr};
    char *text = malloc(MAX_LIST_BYTES + 1);
    if (text != nullptr) {
        ssize_t length = read(fd, text, MAX_LIST_BYTES);
        text[length > 0 ? length : 0] = '\0';
    }
    close(fd);
    return (struct recorded_pids){text};
}

/* Only a whole line of digits counts. */
bool pids_is_recorded(struct recorded_pids recorded, unsigned pid)
{
    if (recorded.text == nullptr || pid == 0)
        return false;
    const char *line = recorded.text;
    for (const char *end = strchr(line, '\n'); end != nullptr; end = strchr(line, '\n')) {
        if (line + strspn(line, "0123456789") == end && line != end && strtoul(line, nullptr, 10) == pid)
            return true;
        line = end + 1;
    }
    return false;
}

void pids_free_recorded(struct recorded_pids recorded)
{
    free(recorded.text);
}

bool pids_is_in_ledger(unsigned pid)
{
    unsigned count = ledger_row_count();
    for (unsigned row = 0; row < count; row++)
        if (pid != 0 && ledger()->rows[row].pid == pid)
            return true;
    return false;
}

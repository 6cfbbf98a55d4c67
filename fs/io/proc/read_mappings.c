/*
 * Searches the memory mappings of processes for the files whose lock holders are being fenced. A
 * mapping keeps a file open, and therefore locked, even after its last descriptor is closed.
 *
 * Reading /proc/PID/maps waits for a kernel lock that the target process can hold indefinitely, and
 * only a fatal signal interrupts the wait. A child process, the scanner, therefore does the reading
 * with a timer set, and reports through a pipe. If the timer kills the scanner, a new one continues
 * with the remaining processes. Only on a machine that can start no more processes does the finder
 * take the risk of reading the mappings itself.
 */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/base/inode_numbers.h"
#include "read_internal.h"

struct finding {
    uint64_t pid;
    uint64_t inode; /* a mapped file, or 0 to announce that the scanner is starting on `pid` */
};

/* Records a finding. One with the PID 0 says that the scanner has finished. */
static void take_finding(struct reader *reader, struct finding finding)
{
    struct scanner *scanner = &reader->scanner;
    struct seen_process *process = facts_pid(&reader->facts, scanner->current);
    struct seen_file *file = facts_file(&reader->facts, finding.inode);

    if (process && !finding.inode)
        process->read_pass[FACT_MAPPINGS] = MAX(process->read_pass[FACT_MAPPINGS], scanner->pass);
    else if (process && file)
        facts_add_descriptor(file, (struct seen_descriptor){process, UINT32_MAX,
                                                            DESCRIPTION_MAPPING, scanner->pass});
    scanner->current = (uint32_t)finding.pid;
}

static void send_finding(struct reader *reader, struct finding finding)
{
    if (write(reader->scanner.pipe, &finding, sizeof finding) != sizeof finding)
        _exit(1);
}

/* Returns the inode in a line of /proc/PID/maps, or 0 if the file is on another device. A line
 * begins with "ADDRESSES PERMISSIONS OFFSET MAJOR:MINOR INODE". */
static uint64_t inode_in(const char *line, uint64_t device)
{
    char *end;

    for (int i = 0; i < 3 && line; i++)
        line = strchr(line + 1, ' ');
    if (!line)
        return 0;
    const unsigned high = (unsigned)strtoul(line, &end, 16);
    const unsigned low = *end == ':' ? (unsigned)strtoul(end + 1, &end, 16) : 0;
    return makedev(high, low) == device ? ino_true(strtoull(end, NULL, 10)) : 0;
}

static void scan_process(struct reader *reader, const struct seen_process *process,
                         void (*report)(struct reader *reader, struct finding finding))
{
    struct finding last = {.pid = process->process.pid};
    char path[PROC_PATH_BYTES];
    char *line = NULL;
    size_t size = 0;

    report(reader, last);
    proc_path(process->reading.task, "maps", path);
    FILE *maps = fopen(path, "re");
    if (!maps)
        return;
    while (getline(&line, &size, maps) > 0) {
        const uint64_t inode = inode_in(line, reader->device);
        if (!inode || inode == last.inode || !facts_file(&reader->facts, inode))
            continue;
        last.inode = inode;
        report(reader, last);
    }
    free(line);
    fclose(maps);
}

static bool work_in_scanner(void *context, struct seen_process *process)
{
    const struct itimerval timer = {.it_value.tv_usec = 1000L * LIMIT_FINDER_MAPS_MS};

    setitimer(ITIMER_REAL, &timer, NULL);
    scan_process(context, process, send_finding);
    return true;
}

static bool work_without_scanner(void *context, struct seen_process *process)
{
    if (read__status(context, process))
        scan_process(context, process, take_finding);
    take_finding(context, (struct finding){.pid = 0});
    return true;
}

static _Noreturn void run_scanner(struct reader *reader, struct fair_queue *queue, int pipe)
{
    sigset_t none;

    signal(SIGALRM, SIG_DFL);
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, NULL);
    reader->scanner.pipe = pipe;
    fair_queue_run(queue, LIMIT_FINDER_OWN_MS, work_in_scanner, reader);
    _exit(0);
}

static bool start_scanner(struct reader *reader, struct fair_queue *queue)
{
    int ends[2];

    if (pipe2(ends, O_CLOEXEC) != 0)
        return false;
    const pid_t child = fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 ? fork() : -1;
    if (child == 0)
        run_scanner(reader, queue, ends[1]);
    close(ends[1]);
    if (child < 0) {
        close(ends[0]);
        return false;
    }
    reader->scanner.pid = child;
    reader->scanner.pipe = ends[0];
    return true;
}

static void end_scanner(struct scanner *scanner)
{
    /* Kill the scanner only if it is still our child. resume_processes() may already have reaped
     * it, and its PID may have been reused. */
    if (waitpid(scanner->pid, NULL, WNOHANG) == 0 && kill(scanner->pid, SIGKILL) == 0)
        waitpid(scanner->pid, NULL, 0);
    close(scanner->pipe);
    *scanner = (struct scanner){.pid = 0};
}

static void collect_findings(struct reader *reader)
{
    struct finding findings[LIMIT_FINDER_FINDINGS];
    const ssize_t len = read(reader->scanner.pipe, findings, sizeof findings);

    for (ssize_t i = 0; i < len / (ssize_t)sizeof *findings; i++)
        take_finding(reader, findings[i]);
    if (len != 0)
        return;
    take_finding(reader, (struct finding){.pid = 0});
    end_scanner(&reader->scanner);
}

void read__mappings(struct reader *reader, uint64_t since_pass)
{
    struct fair_queue queue = {.facts = &reader->facts};
    bool is_any_due = false;

    if (reader->scanner.pid && since_pass)
        collect_findings(reader);
    else if (reader->scanner.pid)
        end_scanner(&reader->scanner);
    if (reader->scanner.pid || !since_pass)
        return;
    for (uint32_t i = 0; i < reader->facts.process_count; i++) {
        struct seen_process *process = reader->facts.processes[i];
        const uint64_t due_pass = MAX(since_pass, process->reading.wanted_pass[FACT_MAPPINGS]);
        if (process->life != LIFE_ALIVE || process->read_pass[FACT_MAPPINGS] >= due_pass)
            continue;
        fair_queue_add(&queue, process);
        is_any_due = true;
    }
    reader->scanner.pass = reader->facts.pass;
    if (is_any_due && !start_scanner(reader, &queue))
        reader->is_behind |=
            !fair_queue_run(&queue, LIMIT_FINDER_SLICE_MS, work_without_scanner, reader);
}

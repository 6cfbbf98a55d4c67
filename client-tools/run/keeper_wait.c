/* The keeper's wait for one lock. A second thread looks after what cannot wait for the grant. */
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "keeper_internal.h"
#include "signals.h"

struct wait {
    const struct watch *watch;
    struct holding *holding;
    int over; /* an eventfd, which is written when the wait is over */
};

void keeper__give_up(const struct watch *watch, struct holding *holding)
{
    uint64_t token;

    while (holding->count > 0) {
        const int lock = holding->locks[--holding->count];
        /* A descriptor whose claim was lost cannot get another one. */
        if (ioctl(lock, LOCKFS_IOC_TOKEN, &token) != 0 && errno == ESTALE)
            keeper__begin_again(watch);
        flock(lock, LOCK_UN);
    }
}

static void *attend(void *context)
{
    const struct wait *wait = context;
    struct pollfd over = {.fd = wait->over, .events = POLLIN};

    while (poll(&over, 1, timeout_until(wait->holding->end_ms)) <= 0) {
        if (now_ms() >= wait->holding->end_ms) {
            keeper__give_up(wait->watch, wait->holding);
            break;
        }
    }
    return NULL;
}

void keeper__wait(const struct watch *watch, const struct keeper_request *request,
                  struct holding *holding)
{
    const bool is_attended = holding->count > 0 && (request->flock_operation & LOCK_NB) == 0;
    struct wait wait = {
        .watch = watch, .holding = holding, .over = is_attended ? eventfd(0, EFD_CLOEXEC) : -1};
    pthread_t thread;

    if (is_attended && (wait.over < 0 || pthread_create(&thread, NULL, attend, &wait) != 0))
        keeper__fail_to_lock(watch, request->path, ENOMEM);
    send_news(watch->socket, &(struct keeper_message){.news = KEEPER_WAITS, .lock = watch->number});
    if (!keeper__lock_file(watch, request)) {
        keeper__give_up(watch, holding);
        keeper__fail_to_lock(watch, request->path, EWOULDBLOCK);
    }
    if (is_attended) {
        eventfd_write(wait.over, 1);
        pthread_join(thread, NULL);
        close(wait.over);
    }
}

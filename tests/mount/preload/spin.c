/* LD_PRELOAD: the thread that receives SIGURG enters an endless busy loop. */
#include <signal.h>

static void spin(int number)
{
    for (volatile int runs = number; runs;)
        ;
}

__attribute__((constructor)) static void catch_signal(void)
{
    signal(SIGURG, spin);
}

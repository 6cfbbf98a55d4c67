/*
 * Keeps a statically linked program from loading shared libraries. The C library would load the
 * modules named in /etc/nsswitch.conf and those of iconv(3), and OpenSSL would load its providers.
 * All of these are built for the machine's own C library, and may crash a program that has a
 * different one linked in.
 */
#include <stddef.h>

/* The linker redirects all calls of dlopen() and __libc_dlopen_mode() here (static_ldflags in the
 * Makefile). */
void *refuse_library(const char *path, int flags) __asm__("__wrap_dlopen");
void *refuse_module(const char *path, int flags) __asm__("__wrap___libc_dlopen_mode");

__attribute__((used)) void *refuse_library(const char *path, int flags)
{
    (void)path;
    (void)flags;
    return NULL;
}

__attribute__((used)) void *refuse_module(const char *path, int flags)
{
    return refuse_library(path, flags);
}

#if __has_include(<gnu/libc-version.h>)
#include <nss.h>

/* Resolve host names with "files" and "dns", which are built into glibc. nsswitch.conf might list
 * neither. */
__attribute__((constructor)) static void choose_name_services(void)
{
    __nss_configure_lookup("hosts", "files dns");
}
#endif

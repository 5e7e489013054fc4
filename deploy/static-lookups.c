/*
 * Keeps the static programs from loading the name service modules that the host lists in nsswitch.conf. Those are built for the
 * host's glibc, and crash a program that contains another. The services named here are part of glibc itself.
 */

#include <nss.h>
#include <stdlib.h>

#if !__GLIBC_PREREQ(2, 34)
#error "a static build needs glibc 2.34 or later, because earlier versions load even the services files and dns from the host"
#endif

__attribute__((constructor)) static void use_only_built_in_services(void) {
    if (__nss_configure_lookup("hosts", "files dns") != 0 || __nss_configure_lookup("passwd", "files") != 0) {
        abort();
    }
}

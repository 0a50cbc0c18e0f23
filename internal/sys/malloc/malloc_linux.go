package malloc

/*
#include <malloc.h>
#include <stdlib.h>

#ifdef __GLIBC__
// An init function of Go would be too late: the runtime's first threads already have their arenas by then.
__attribute__((constructor)) static void limit_arenas(void) {
	if (getenv("MALLOC_ARENA_MAX") == NULL) {
		mallopt(M_ARENA_MAX, 1);
	}
}
#endif
*/
import "C"

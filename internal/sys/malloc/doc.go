// Package malloc limits the allocator of the GNU C library to one arena in each program that imports it.
// It does nothing without cgo, with another C library, or if MALLOC_ARENA_MAX is set.
//
// With cgo, Pebble takes its block cache and its memtables from malloc. By default each thread allocates
// from an arena of its own, and cannot use the free memory of the others. Goroutines move between threads,
// so together the arenas grow to several times the size of the cache.
package malloc

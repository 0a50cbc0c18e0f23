// Command threads calls malloc in several threads, and prints the statistics of each arena.
package main

// #include <malloc.h>
import "C"

import (
	"runtime"

	_ "github.com/dialkv/dialkv/internal/sys/malloc"
)

func main() {
	allocated := make(chan struct{})
	for range 8 {
		go func() {
			runtime.LockOSThread()
			C.malloc(4096)
			allocated <- struct{}{}
			select {}
		}()
		<-allocated
	}
	C.malloc_stats()
}

// Command replay applies logs of random commands to the state machine of a cp group, and prints the rows that it
// stores. The check "compat rows" of the module tools builds it with a release and with the checkout, and compares the
// output.
//
//	replay draw FILE VERSION   write logs that a leader at this cluster version may propose
//	replay apply FILE          print each row that changes
package main

import (
	"errors"
	"os"
)

func main() {
	switch args := os.Args[1:]; {
	case len(args) == 3 && args[0] == "draw":
		exitOn(drawFile(args[1], args[2]))
	case len(args) == 2 && args[0] == "apply":
		exitOn(applyFile(args[1]))
	default:
		exitOn(errors.New("usage: replay draw FILE VERSION, or replay apply FILE"))
	}
}

package redistest

import (
	"bufio"
	"bytes"
	"strconv"
	"testing"

	"github.com/dialkv/dialkv/internal/frontend/redis/internal/script"
)

// ReleaseLock is the script with which libraries release a lock.
const ReleaseLock = `if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0`

// Eval returns the inline command that runs a script. rest begins with the number of keys.
func Eval(script, rest string) string { return "EVAL " + strconv.Quote(script) + " " + rest }

// RunScript runs a script without a node, and returns its reply. command answers the commands that the script
// calls, and arg is ARGV[1].
func RunScript(t *testing.T, source, arg string, command func(args [][]byte) ([]byte, error)) Reply {
	t.Helper()
	s, err := new(script.Cache).Load([]byte(source))
	if err != nil {
		return Reply{Kind: '-', Text: err.Error()}
	}
	answer, err := script.NewRunner().Run(t.Context(), script.Call{Script: s, Args: [][]byte{[]byte(arg)}, Command: command})
	if err != nil {
		return Reply{Kind: '-', Text: err.Error()}
	}
	return (&Client{t: t, In: bufio.NewReader(bytes.NewReader(answer))}).Reply()
}

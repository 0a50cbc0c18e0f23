package script

import (
	"context"
	"fmt"
	"time"

	"github.com/dialkv/dialkv/internal/budget"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/frontend/redis/internal/lua"
)

// Limits of one run.
const (
	// MaxTime is how much processor time a script may use.
	MaxTime = time.Second
	// maxCommandTime is how long its commands may take in all.
	maxCommandTime = 6 * time.Second
	// MaxMemory is how many bytes a script may have in use.
	MaxMemory = 64 << 20
)

const (
	// maxRuns is how many scripts run at a time.
	maxRuns = 64
	// memoryStep is how much memory a run has without the node's budget, and the least that it takes from it.
	memoryStep = 256 << 10
	// clockStride is the number of steps between two checks of the time.
	clockStride = 32
)

// Call is one call of a script.
type Call struct {
	Script     *Script
	Keys, Args [][]byte
	// Command runs a command for the script, and returns its answer in RESP2. The script can catch an error
	// in the answer. If Command itself returns an error, the script ends with it.
	Command func(args [][]byte) ([]byte, error)
	// Written, if set, returns the size of the values that the commands keep for the commit.
	Written func() int
	// Log takes the messages of redis.log.
	Log    func(message string)
	Memory *budget.Account // may be nil
	RESP3  bool            // the version of the result
}

// Runner runs scripts. It is safe for concurrent use.
type Runner struct {
	limits  limits
	running chan struct{} // has an element for each run
}

// limits are those of one run.
type limits struct {
	time, commandTime time.Duration
	memory            int
}

// NewRunner returns a runner.
func NewRunner() *Runner {
	return &Runner{limits: limits{MaxTime, maxCommandTime, MaxMemory}, running: make(chan struct{}, maxRuns)}
}

// Run runs a script, and returns its result as an answer of Redis. It returns an Error if the script has
// failed or exceeded a limit.
func (r *Runner) Run(ctx context.Context, c Call) ([]byte, error) {
	select {
	case r.running <- struct{}{}:
		defer func() { <-r.running }()
	case <-ctx.Done():
		return nil, contract.Expired(ctx, "other scripts to finish")
	}
	return (&run{Call: c, ctx: ctx, limits: r.limits, countAt: memoryStep}).execute()
}

// run is the state of one run, and the lua.Host of its interpreter.
type run struct {
	Call
	ctx    context.Context
	limits limits
	state  *lua.State

	computed stopwatch
	waited   time.Duration // for commands
	steps    int
	used     int // bytes, including the garbage since the last count
	countAt  int // the bytes beyond which it counts again
	reserved int // bytes in Memory
	stopped  error
}

func runOf(l *lua.State) *run { return l.Host.(*run) }

// stop ends the script with an error that it cannot catch. It does not return.
func (r *run) stop(err error) {
	r.stopped = err
	panic(err)
}

// Step ends the script if it has no time left. The stopwatch starts at the first check, so that short scripts
// make no system calls.
func (r *run) Step() {
	r.steps++
	if r.steps%clockStride != 0 {
		return
	}
	if r.ctx.Err() != nil {
		r.stop(contract.Expired(r.ctx, "the script"))
	}
	r.computed.Start()
	if r.computed.Exceeds(r.limits.time) {
		r.stop(Error(fmt.Sprintf("ERR the script ran for more than %v", r.limits.time)))
	}
}

// runCommand returns the answer to a command. Its time counts only against the limit for commands.
func (r *run) runCommand(args [][]byte) []byte {
	if r.computed.Stop() {
		defer r.computed.Start()
	}
	began := time.Now()
	answer, err := r.Command(args)
	if err != nil {
		r.stop(err)
	}
	r.waited += time.Since(began)
	if r.waited > r.limits.commandTime {
		r.stop(Error(fmt.Sprintf("ERR the script waited more than %v for its commands", r.limits.commandTime)))
	}
	return answer
}

// Charge ends the script if it may not allocate n more bytes.
func (r *run) Charge(n int) {
	if n > r.countAt-r.used {
		r.dropGarbage(n)
	}
	r.used += n
	if missing := r.used - memoryStep - r.reserved; missing > 0 {
		more := max(missing, memoryStep)
		if !r.Memory.Take(int64(more)) {
			r.stop(budget.Refused())
		}
		r.reserved += more
	}
}

// dropGarbage removes the garbage from used, and ends the script if n more bytes exceed the limit even so. The
// next count is due when the memory has doubled, or would exceed what the script can get.
func (r *run) dropGarbage(n int) {
	inUse := r.state.InUse()
	if r.Written != nil {
		inUse += r.Written()
	}
	r.used = min(r.used, inUse) // both can be too high
	if n > r.limits.memory-r.used {
		r.stop(Error(fmt.Sprintf("ERR the script needs more than %d MiB of memory", r.limits.memory>>20)))
	}
	needed := r.used + n
	r.countAt = min(max(2*needed, memoryStep), r.limits.memory)
	if share := r.Memory.Share(); int64(needed) <= share {
		r.countAt = int(min(int64(r.countAt), share))
	}
}

// execute runs the script, and releases its memory.
func (r *run) execute() (answer []byte, err error) {
	defer func() {
		r.computed.Stop()
		r.Memory.Release(int64(r.reserved))
		if cause := recover(); r.stopped != nil {
			err = r.stopped
		} else if cause != nil {
			err = Error(fmt.Sprint("ERR internal error in the script interpreter: ", cause))
		}
	}()
	lua.WithState(r, globals(), func(l *lua.State) { answer, err = r.interpret(l) })
	return answer, err
}

// interpret runs the script in a new state, and converts its result.
func (r *run) interpret(l *lua.State) ([]byte, error) {
	r.state = l
	l.Globals.Define("KEYS", newList(l, r.Keys))
	l.Globals.Define("ARGV", newList(l, r.Args))
	result, raised := l.Run(r.Script.program)
	if raised != nil {
		return nil, r.failure(raised)
	}
	w := answerWriter{run: r}
	w.value(result, 0)
	return w.out, nil
}

func newList(l *lua.State, values [][]byte) *lua.Table {
	t := l.NewTable(min(1, len(values)), 0) // it grows as in Redis
	for i, v := range values {
		l.Charge(len(v))
		l.SetElement(t, i+1, string(v))
	}
	return t
}

// maxMessage is how many bytes of an error or a log message are kept.
const maxMessage = 4 << 10

func clip(message string) string { return message[:min(len(message), maxMessage)] }

// failure returns the error of a script that has raised the value.
func (r *run) failure(raised *lua.Error) Error {
	text, ok := field[string](raised.Value, "err")
	if !ok {
		text = "ERR " + clip(lua.ToString(raised.Value))
	}
	return Error(fmt.Sprintf("%s script: %s, on @%s:%d.", lua.CString(clip(text)), r.Script.SHA, lua.SourceName, raised.Line))
}

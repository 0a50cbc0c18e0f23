package script

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dialkv/dialkv/internal/protocol/budget"
	"github.com/dialkv/dialkv/store"
)

// Limits of one run.
const (
	// MaxTime is how long a script may compute.
	MaxTime = time.Second
	// maxCommandTime is how long its commands may take before their time counts, too.
	maxCommandTime = 5 * time.Second
	// MaxMemory is how many bytes a script may allocate in all.
	MaxMemory = 64 << 20

	maxCalls     = 200      // nested calls of functions
	maxProtected = 16       // nested calls of pcall
	maxStack     = 10 << 10 // values; Redis lets unpack return 8000
)

const (
	// maxMachines is how many scripts run at a time.
	maxMachines = 64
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
	// Log takes the messages of redis.log.
	Log    func(message string)
	Memory *budget.Account // may be nil
	RESP3  bool            // the version of the result
}

// Runner runs scripts. It is safe for concurrent use.
type Runner struct {
	limits  limits
	running chan struct{} // has an element for each run
	idle    sync.Pool     // of *machine
}

// limits are those of one run.
type limits struct {
	time, commandTime time.Duration
	memory            int
}

// limitArrays makes gopher-lua keep large indexes in a hash. It fills an array up to the largest index.
var limitArrays = sync.OnceFunc(func() { lua.MaxArrayIndex = maxArray })

// NewRunner returns a runner.
func NewRunner() *Runner {
	limitArrays()
	return &Runner{limits: limits{MaxTime, maxCommandTime, MaxMemory}, running: make(chan struct{}, maxMachines)}
}

// Run runs a script, and returns its result as an answer of Redis. It returns an Error if the script has
// failed or exceeded a limit.
func (r *Runner) Run(ctx context.Context, c Call) ([]byte, error) {
	select {
	case r.running <- struct{}{}:
		defer func() { <-r.running }()
	case <-ctx.Done():
		return nil, store.Expired(ctx, "other scripts to end")
	}
	m, _ := r.idle.Get().(*machine)
	if m == nil {
		m = newMachine()
	}
	m.run = &run{Context: ctx, Call: c, limits: r.limits, deadline: time.Now().Add(r.limits.time)}
	defer m.run.releaseMemory()
	answer, err := m.execute()
	// The stacks may still refer to values, so only a machine that has allocated little is kept.
	if err == nil && m.reserved == 0 {
		m.run = nil
		r.idle.Put(m)
	}
	return answer, err
}

// run is the state of one run. It is the context of the interpreter, which calls Done before each
// instruction. So a script cannot go on after it has exceeded a limit, even if it catches the error.
type run struct {
	context.Context
	Call

	limits   limits
	deadline time.Time
	waited   time.Duration // for commands
	steps    int
	used     int // bytes
	reserved int // bytes in Memory
	stopped  error

	protected int        // calls of pcall in progress
	random    *rand.Rand // nil until it is needed
	location  string     // of the error that has ended the script
}

var closed = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Done counts a step, and returns a closed channel if the script must end.
func (r *run) Done() <-chan struct{} {
	if r.steps++; r.steps%clockStride == 0 && r.stopped == nil {
		if r.Context.Err() != nil {
			r.stopped = store.Expired(r.Context, "the script")
		} else if time.Now().After(r.deadline) {
			r.stopped = Error(fmt.Sprintf("ERR the script ran for more than %v", r.limits.time))
		}
	}
	if r.stopped != nil {
		return closed
	}
	return nil
}

// Err returns why the script must end, or nil.
func (r *run) Err() error { return r.stopped }

// stop ends the script with the error. It does not return.
func (r *run) stop(err error) {
	r.stopped = cmp.Or(r.stopped, err)
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: lua.LNil})
}

// step ends the script if it has no time left. Functions call it in loops that may run long.
func (r *run) step() {
	if r.Done() != nil {
		r.stop(r.stopped)
	}
}

// charge ends the script if it may not allocate n more bytes.
func (r *run) charge(n int) {
	if n > r.limits.memory-r.used {
		r.stop(Error(fmt.Sprintf("ERR the script allocated more than %d MiB", r.limits.memory>>20)))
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

func (r *run) releaseMemory() { r.Memory.Release(int64(r.reserved)) }

// machine is an interpreter with its libraries. It runs one script at a time.
type machine struct {
	*run
	// states[0] runs the script, and states[n] the function of the nth nested pcall. An error closes all
	// upvalues of its state, also those of functions that go on. So these must run in another state.
	states   []*lua.LState
	globals  *lua.LTable
	readOnly map[*lua.LTable]bool
	target   *lua.LTable    // the metatable of the guard (target)
	null     *lua.LUserData // cjson.null
}

func newMachine() *machine {
	m := &machine{readOnly: make(map[*lua.LTable]bool)}
	l := m.state(0)
	l.Panic = m.raise
	m.openLibraries(l)
	return m
}

// state returns the state for a depth of pcall.
func (m *machine) state(depth int) *lua.LState {
	if depth == len(m.states) {
		l := lua.NewState(lua.Options{SkipOpenLibs: true, CallStackSize: maxCalls, RegistrySize: 256, RegistryGrowStep: 1024, RegistryMaxSize: maxStack})
		if depth > 0 {
			l.G = m.states[0].G // has the metatable of strings
		}
		m.states = append(m.states, l)
	}
	return m.states[depth]
}

// execute runs the script. After an error the machine must not be used again.
//
// It does not use PCall, whose error handler panics if the stack is full.
func (m *machine) execute() (answer []byte, err error) {
	defer func() {
		if raised := recover(); m.stopped != nil {
			answer, err = nil, m.stopped
		} else if raised != nil {
			answer, err = nil, m.failure(errorValue(raised))
		}
	}()
	l := m.state(0)
	l.SetContext(m.run)
	m.setGlobal("KEYS", m.list(l, m.Keys))
	m.setGlobal("ARGV", m.list(l, m.Args))
	l.Push(l.NewFunctionFromProto(m.Script.proto))
	l.Call(0, 1)
	defer l.SetTop(0)
	return m.appendAnswer(nil, l.Get(-1), 0), nil
}

func (m *machine) setGlobal(name string, v lua.LValue) { m.globals.RawSetString(name, v) }

func (m *machine) list(l *lua.LState, values [][]byte) *lua.LTable {
	m.charge(tableCost)
	t := l.CreateTable(len(values), 0)
	for _, v := range values {
		m.charge(entryCost + len(v))
		t.Append(lua.LString(v))
	}
	return t
}

// raise ends the script with the value on top of the stack, and notes its line.
func (m *machine) raise(l *lua.LState) {
	for level := 0; level < maxCalls && m.location == ""; level++ {
		if where := l.Where(level); strings.HasPrefix(where, sourceName) {
			m.location = strings.TrimSuffix(where, ":")
		}
	}
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: l.Get(-1)})
}

// errorValue returns the value that a script has raised, for a panic or an error of PCall.
func errorValue(raised any) lua.LValue {
	if e, ok := raised.(*lua.ApiError); ok {
		return e.Object
	}
	return lua.LString(fmt.Sprint(raised))
}

// maxMessage is how many bytes of an error or a log message are kept.
const maxMessage = 4 << 10

func clip(message string) string { return message[:min(len(message), maxMessage)] }

// failure returns the error of a script that has raised the value.
func (m *machine) failure(raised lua.LValue) Error {
	text, ok := field(raised, "err")
	if !ok {
		text = "ERR " + clip(toString(raised))
	}
	if m.location == "" {
		return Error(clip(text))
	}
	return Error(fmt.Sprintf("%s script: %s, on @%s.", clip(text), m.Script.SHA, m.location))
}

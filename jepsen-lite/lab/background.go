package lab

import (
	"context"
	"slices"
)

// pending is an activity that runs in the background. result is valid once done is closed.
type pending struct {
	name   string
	at     int // index of its result in the journal's Run
	done   chan struct{}
	result Result
}

// start runs an activity in the background and reserves the place of its result in the journal.
func (r *run) start(ctx context.Context, a *Activity) {
	b := &pending{name: a.Name, at: len(r.journal.Run), done: make(chan struct{})}
	r.journal.Run = append(r.journal.Run, Result{})
	r.mu.Lock()
	r.background = append(r.background, b)
	r.mu.Unlock()
	if r.watch.Started != nil {
		started := r.newResult(a)
		started.redact(r.redactor)
		r.watch.Started(started)
	}
	go func() {
		defer close(b.done)
		b.result = r.attempt(ctx, a)
	}()
}

// awaitBackground waits for all background activities and stores their results in the journal.
func (r *run) awaitBackground() {
	r.mu.Lock()
	all := r.background
	r.background = nil
	r.mu.Unlock()
	for _, b := range all {
		<-b.done
		r.journal.Run[b.at] = b.result
		r.reportResult(b.result)
		if !b.result.Held() {
			r.journal.deviate()
		}
	}
}

func (r *run) inBackground(name string) *pending {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.background, func(b *pending) bool { return b.name == name })
	if i < 0 {
		return nil
	}
	return r.background[i]
}

// Package clientprom provides Prometheus metrics of a client.
//
//	observe, err := clientprom.Observe(prometheus.DefaultRegisterer)
//	c, err := client.Open(ctx, client.Config{Seeds: seeds, Observe: observe})
//
// It is a separate package so that client does not depend on Prometheus.
package clientprom

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/dialkv/dialkv/client"
	"github.com/dialkv/dialkv/store"
)

// Observe registers the metrics of one client and returns the Observer that updates them. Labels
// are nodes, kinds and operations, never keys, keyspaces or sessions. If several clients share a
// registry, give each a label with prometheus.WrapRegistererWith. After an error nothing was
// registered.
func Observe(reg prometheus.Registerer) (client.Observer, error) {
	m := newMetrics()
	for i, c := range m.all() {
		if err := reg.Register(c); err != nil {
			for _, taken := range m.all()[:i] {
				reg.Unregister(taken)
			}
			return client.Observer{}, &store.Error{
				Code: store.Invalid, Msg: "the metrics of the client cannot be registered", Cause: err,
				Try: "prometheus.WrapRegistererWith a label for each client",
			}
		}
	}
	return m.observer(), nil
}

type metrics struct {
	calls                                *prometheus.HistogramVec
	route, failures, rejected, fallbacks *prometheus.CounterVec
	hedges, changes, sampled, rejections *prometheus.CounterVec
	retries, refused, joined             prometheus.Counter
	unordered, lost                      prometheus.Counter
	breaker                              *prometheus.GaugeVec
}

func newMetrics() *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	single := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return &metrics{
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "kv_client_call_seconds", Help: "Call latency, including all attempts",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10},
		}, []string{"op", "level", "outcome"}),
		route:      counter("kv_client_route_total", "Attempts, by node", "node"),
		failures:   counter("kv_client_failures_total", "Failed attempts, by error class", "kind"),
		retries:    single("kv_client_retries_total", "Retries after an attempt that a node had accepted"),
		refused:    single("kv_client_retries_refused_total", "Calls that failed because the retry budget was exhausted"),
		rejected:   counter("kv_client_bulkhead_rejections_total", "Attempts rejected by the bulkhead, which limits the concurrent calls per node and keyspace", "node"),
		rejections: counter("kv_client_rejections_total", "Calls that failed with Overloaded or CircuitOpen, by the limit that rejected them: admission, bulkhead or circuit in the client, or node", "cause"),
		breaker:    prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "kv_client_breaker_state", Help: "State of a node's circuit breaker: 0 closed, 1 half-open, 2 open; absent until it first changes"}, []string{"node"}),
		changes:    counter("kv_client_breaker_changes_total", "Transitions of a node's circuit breaker, by new state", "node", "to"),
		fallbacks:  counter("kv_client_fallbacks_total", "Gets served by a fallback, by its kind", "kind"),
		hedges:     counter("kv_client_hedges_total", "Hedged reads, by whether the second request finished first", "won"),
		sampled:    counter("kv_client_sampled_reads_total", "Reads that were sampled for staleness, by the result: fresh, stale or unknown", "level", "result"),
		joined:     single("kv_client_joined_total", "Reads that shared the response of an identical read in flight"),
		unordered:  single("kv_client_unordered_total", "Calls without a session that gave up the order across keys"),
		lost:       single("kv_client_lost_total", "Times that a group had lost writes which calls without a session had seen"),
	}
}

func (m *metrics) all() []prometheus.Collector {
	return []prometheus.Collector{m.calls, m.route, m.failures, m.retries, m.refused, m.rejected, m.rejections, m.breaker, m.changes, m.fallbacks, m.hedges, m.joined, m.unordered, m.lost, m.sampled}
}

// states has the values of kv_client_breaker_state.
var states = map[client.CircuitState]float64{client.CircuitClosed: 0, client.CircuitHalfOpen: 1, client.CircuitOpen: 2}

func (m *metrics) observer() client.Observer {
	return client.Observer{
		Call: func(e client.CallEvent) {
			level := "" // of a write
			if e.Level != store.LevelDefault {
				level = e.Level.String()
			}
			m.calls.WithLabelValues(e.Op, level, string(store.OutcomeOf(e.Err))).Observe(e.Took.Seconds())
		},
		Attempt: func(e client.AttemptEvent) {
			m.route.WithLabelValues(e.Node).Inc()
			if e.Failure != "" {
				m.failures.WithLabelValues(string(e.Failure)).Inc()
			}
		},
		Retry: func(e client.RetryEvent) {
			if e.Refused {
				m.refused.Inc()
			} else {
				m.retries.Inc()
			}
		},
		Rejected:  func(node, _ string) { m.rejected.WithLabelValues(node).Inc() },
		Rejection: func(e client.RejectionEvent) { m.rejections.WithLabelValues(string(e.Cause)).Inc() },
		Breaker: func(e client.BreakerEvent) {
			m.breaker.WithLabelValues(e.Node).Set(states[e.To])
			m.changes.WithLabelValues(e.Node, string(e.To)).Inc()
		},
		Fallback:  func(e client.FallbackEvent) { m.fallbacks.WithLabelValues(string(e.Kind)).Inc() },
		Hedge:     func(e client.HedgeEvent) { m.hedges.WithLabelValues(strconv.FormatBool(e.Won)).Inc() },
		Joined:    func(string) { m.joined.Inc() },
		Unordered: func(string) { m.unordered.Inc() },
		Lost:      func(client.Missing) { m.lost.Inc() },
		Staleness: m.countSample,
	}
}

func (m *metrics) countSample(e client.StalenessEvent) {
	level := e.Level.String()
	stale := m.sampled.WithLabelValues(level, "stale") // creates the series, so that a share of 0 is not absent
	switch {
	case e.Err != nil:
		m.sampled.WithLabelValues(level, "unknown").Inc()
	case e.Stale:
		stale.Inc()
	default:
		m.sampled.WithLabelValues(level, "fresh").Inc()
	}
}

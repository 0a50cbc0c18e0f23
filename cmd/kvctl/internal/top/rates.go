package top

import (
	"math"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"

	"github.com/dialkv/dialkv/cmd/kvctl/internal/doctor"
	"github.com/dialkv/dialkv/internal/contract"
	"github.com/dialkv/dialkv/internal/text/format"
	"github.com/dialkv/dialkv/store"
)

// work is the load of a node between two sights. Rates are per second.
type work struct {
	ReadsPerS  float64 `json:"reads_per_s"`
	WritesPerS float64 `json:"writes_per_s"`
	// The 99th percentiles are of what the node took, within the bounds of the histogram's
	// buckets; absent if there was nothing.
	ReadP99MS    float64 `json:"read_p99_ms,omitempty"`
	WriteP99MS   float64 `json:"write_p99_ms,omitempty"`
	ShedPerS     float64 `json:"shed_per_s"`   // refused as Overloaded
	FailedPerS   float64 `json:"failed_per_s"` // ended in an error, those with them
	InFlight     int     `json:"in_flight"`
	CPUPercent   float64 `json:"cpu_percent"` // of one processor
	LogBytesPerS float64 `json:"log_bytes_per_s"`
}

// sum returns the reads and writes a second, or 0 if they are not known.
func (w *work) sum() float64 {
	if w == nil {
		return 0
	}
	return w.ReadsPerS + w.WritesPerS
}

// readOps are the operations that only read data, and notData those that neither read nor write
// data. All others are writes.
var (
	readOps = []string{"get", "scan"}
	notData = []string{"open-session", "close-session", "other"}
)

func isRead(x *dto.Metric) bool { return slices.Contains(readOps, doctor.Label(x, "op")) }
func isWrite(x *dto.Metric) bool {
	return !isRead(x) && !slices.Contains(notData, doctor.Label(x, "op"))
}

// fromClient reports whether a client sent the request. Nodes read the catalog for themselves.
func fromClient(x *dto.Metric) bool { return doctor.Label(x, "keyspace") != contract.CatalogName }

func hasFailed(x *dto.Metric) bool {
	return doctor.Label(x, "outcome") != string(store.OK) && fromClient(x)
}

// workSince returns what a node did between two looks at its metrics, taken took apart.
func workSince(was, m doctor.Metrics, took time.Duration) *work {
	rate := func(name string, keep func(*dto.Metric) bool) float64 {
		return perSecond(m.Where(name, keep)-was.Where(name, keep), took)
	}
	const requests, latency = "kv_node_requests_total", "kv_node_request_seconds"
	return &work{
		ReadsPerS:    rate(requests, func(x *dto.Metric) bool { return isRead(x) && fromClient(x) }),
		WritesPerS:   rate(requests, func(x *dto.Metric) bool { return isWrite(x) && fromClient(x) }),
		ReadP99MS:    quantile(0.99, buckets(m, latency, isRead), buckets(was, latency, isRead)),
		WriteP99MS:   quantile(0.99, buckets(m, latency, isWrite), buckets(was, latency, isWrite)),
		ShedPerS:     rate("kv_node_shed_total", fromClient),
		FailedPerS:   rate(requests, hasFailed),
		InFlight:     int(m.Sum("kv_node_requests_in_flight")),
		CPUPercent:   perSecond(100*(m.Sum("process_cpu_seconds_total")-was.Sum("process_cpu_seconds_total")), took),
		LogBytesPerS: perSecond(m.Sum("kv_node_log_written_bytes_total")-was.Sum("kv_node_log_written_bytes_total"), took),
	}
}

// perSecond returns a rate with one decimal. It returns 0 for a counter that went back, because
// a keyspace was deleted.
func perSecond(n float64, took time.Duration) float64 {
	return max(0, math.Round(10*n/took.Seconds())/10)
}

// bucket counts the requests that took at most bound seconds.
type bucket struct{ bound, count float64 }

// buckets returns the sum of the histograms of a name for which keep returns true. All have the
// same bounds.
func buckets(m doctor.Metrics, name string, keep func(*dto.Metric) bool) (sum []bucket) {
	for _, x := range m[name].GetMetric() {
		if !keep(x) {
			continue
		}
		for i, b := range x.GetHistogram().GetBucket() {
			if i == len(sum) {
				sum = append(sum, bucket{bound: b.GetUpperBound()})
			}
			sum[i].count += float64(b.GetCumulativeCount())
		}
	}
	return sum
}

// quantile returns the quantile q of the latencies between was and now, in milliseconds, or 0
// if there were none. It interpolates within a bucket, as histogram_quantile of Prometheus does.
func quantile(q float64, now, was []bucket) float64 {
	since := slices.Clone(now)
	for i := range since {
		if i < len(was) {
			since[i].count -= was[i].count
		}
	}
	if len(since) == 0 || since[len(since)-1].count <= 0 {
		return 0
	}
	rank, low := q*since[len(since)-1].count, bucket{}
	for _, b := range since {
		if b.count >= rank {
			if math.IsInf(b.bound, 1) {
				return format.Milliseconds(seconds(low.bound)) // longer than the longest bound
			}
			share := (rank - low.count) / (b.count - low.count)
			return format.Milliseconds(seconds(low.bound + share*(b.bound-low.bound)))
		}
		low = b
	}
	return 0
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

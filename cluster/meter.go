package cluster

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/manykv/manykv/cluster/internal/history"
	"github.com/manykv/manykv/cluster/internal/requests"
	"github.com/manykv/manykv/coordinator/wire"
)

// meter counts requests as the node serves them.
type meter struct {
	parts, batches [wire.OpCount][requests.OutcomeCount]prometheus.Observer
	keys           [wire.OpCount]prometheus.Counter
	bytesIn        [wire.OpCount]prometheus.Counter
	bytesOut       [wire.OpCount]prometheus.Counter
	slow           prometheus.Counter
	commitBytes    prometheus.Observer
	commitSeconds  prometheus.Observer
}

// Parts implements requests.Meter.
func (m *meter) Parts(op wire.Op, o requests.Outcome, took time.Duration, size requests.Size, slow bool) {
	m.parts[op][o].Observe(took.Seconds())
	m.keys[op].Add(float64(size.Keys))
	m.bytesIn[op].Add(float64(size.In))
	m.bytesOut[op].Add(float64(size.Out))
	if slow {
		m.slow.Inc()
	}
}

// Batch implements requests.Meter.
func (m *meter) Batch(op wire.Op, o requests.Outcome, took time.Duration) {
	m.batches[op][o].Observe(took.Seconds())
}

// served returns what this node has served since it started.
func (m *meter) served() (history.Load, error) {
	l := history.Load{Nodes: 1}
	for op := wire.OpGet; op < wire.OpCount; op++ {
		k := history.Writes
		if op.Reads() {
			k = history.Reads
		}
		var keys dto.Metric
		if err := m.keys[op].Write(&keys); err != nil {
			return history.Load{}, err
		}
		l.Keys[k] += uint64(keys.GetCounter().GetValue())
		for o := range requests.OutcomeCount {
			if o == requests.OutcomeRedirected || o == requests.OutcomeUnknown && op.Reads() { // counted elsewhere
				continue
			}
			var times dto.Metric
			if err := m.parts[op][o].(prometheus.Histogram).Write(&times); err != nil {
				return history.Load{}, err
			}
			h, below := times.GetHistogram(), uint64(0)
			for i, b := range h.GetBucket() {
				l.Took[k][i] += b.GetCumulativeCount() - below
				below = b.GetCumulativeCount()
			}
			l.Took[k][history.DurationBuckets] += h.GetSampleCount() - below
			if o >= requests.OutcomeBusy {
				l.Failed += h.GetSampleCount()
			}
		}
	}
	return l, nil
}

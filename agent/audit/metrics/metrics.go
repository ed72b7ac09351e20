// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/curfew-proxy/curfew/agent/api"
	"github.com/curfew-proxy/curfew/agent/kill"
	"github.com/curfew-proxy/curfew/internal/service/servicename"
	"github.com/curfew-proxy/curfew/internal/session"
	"github.com/curfew-proxy/curfew/internal/util/counter"
)

const namespace = "curfew"

// Metrics has the counters of one agent process.
type Metrics struct {
	Logins        counter.Set // steps of signing in and out
	PolicyAnswers counter.Set // with a part for each service
	Cluster       counter.Set // with the parts mesh, gossip, engine and pki

	registry *prometheus.Registry
	own      []prometheus.Collector // without the metrics of Go and of the process

	connections      *prometheus.GaugeVec
	connectionsTotal *prometheus.CounterVec
	refused          *prometheus.CounterVec
	bytes            *prometheus.CounterVec
	sessionsEnded    *prometheus.CounterVec
	sockets          *prometheus.CounterVec
	socketsLeft      prometheus.Counter
	statements       *prometheus.CounterVec
	killSeconds      prometheus.Histogram
	lateness         prometheus.Histogram
	orders           *prometheus.CounterVec
	storeErrors      *prometheus.CounterVec
}

// Source is the agent, as a scrape sees it. Its methods must be fast and safe for concurrent use.
type Source interface {
	// Sessions returns the number of live sessions.
	Sessions() int
	// State reports whether new connections are accepted, and the numbers of problems by what they are about.
	State() (ready bool, problems map[string]uint64)
	// Gate returns the packets in the kernel's gate since it was loaded, by verdict, or nil if they are unknown.
	Gate() map[string]uint64
	// Enforcer returns counters of the privileged process: passes over all sockets, sockets that these destroyed, and missing
	// heartbeats of the proxy process.
	Enforcer() (sweeps, swept, missed uint64)
	// Unrevocable returns the numbers of sessions that their providers cannot end, by provider.
	Unrevocable() map[string]uint64
	// Connectors returns the numbers of connectors by state.
	Connectors() map[string]uint64
	// AwayConnectors returns for how many seconds connectors have been connected to no member, by name.
	AwayConnectors() map[string]uint64
	// Statements returns the number of statements that may still run without a connection.
	Statements() int
	// Drill returns the newest drill of the cluster, or nil.
	Drill() *api.LastDrill
}

// fastBuckets are for durations from microseconds to seconds.
var fastBuckets = []float64{
	.00005, .0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5,
}

// New returns the metrics of an agent of the given version.
func New(version string) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry()}
	gaugeVec(m, "build_info", "Always 1; the version is in the label.", "version").WithLabelValues(version).Set(1)
	m.connections = gaugeVec(m, "connections", "Live connections.", "service")
	m.connectionsTotal = counterVec(m, "connections_total",
		"Relayed connections that closed, by reason.", "service", "reason")
	m.refused = counterVec(m, "refused_total",
		"Refused connections, by reason. The service label is empty if the service is unknown.", "service", "reason")
	m.bytes = counterVec(m, "bytes_total", "Relayed payload, by the side that sent it: client or upstream.", "service", "from")
	m.sessionsEnded = counterVec(m, "sessions_ended_total", "Sessions that have ended.", "reason")
	m.sockets = counterVec(m, "sockets_destroyed_total", "Sockets of ended sessions that were destroyed, by layer.", "layer")
	m.socketsLeft = plainCounter(m, "sockets_left_total",
		"Sockets that still existed after a kill. This should be 0. The sweep retries them.")
	m.statements = counterVec(m, "statements_total",
		"Database statements that were running when the agent closed their connections, by outcome: "+
			"cancelled or may-run.", "outcome")
	m.Statements(session.Statements{}) // an alert sees the first increase only if the series exists before
	m.killSeconds = histogram(m, "kill_seconds", "Time from a kill request until its verification finished.")
	m.lateness = histogram(m, "deadline_lateness_seconds", "Time from a session's deadline until its termination finished.")
	m.orders = counterVec(m, "orders_total",
		"Termination requests that this node received, by kind and by verdict: over or not-over.", "kind", "verdict")
	for _, kind := range kill.Kinds() {
		m.orders.WithLabelValues(string(kind), "not-over")
	}
	m.export(&m.Logins, "logins_total", "Sign-in and sign-out steps, by result.", "result")
	m.export(&m.PolicyAnswers, "policy_engine_answers_total", "Requests to a service's policy engine, by result: "+
		"allowed, denied, cached, undefined, malformed, timeout, error, or busy.", "service", "result")
	m.storeErrors = counterVec(m, "store_errors_total",
		"Errors in the store that keeps sessions across restarts.", "operation")
	m.export(&m.Cluster, "cluster_events_total",
		"Events between cluster nodes, by the component that reports them: mesh, gossip, engine, or pki.", "part", "event")

	// These series have alerts too.
	m.storeErrors.WithLabelValues("flush")
	m.Cluster.Part("engine").Add("kills_with_silent", 0)
	m.Cluster.Part("engine").Add("messages_malformed", 0)

	m.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Watch adds the metrics that each scrape reads from the agent. Call it once.
func (m *Metrics) Watch(src Source) {
	m.drillGauges(src)
	add(m, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: namespace, Name: "sessions", Help: "Live sessions.",
	}, func() float64 { return float64(src.Sessions()) }))
	add(m, prometheus.NewGaugeFunc(prometheus.GaugeOpts{Namespace: namespace, Name: "statements_may_run",
		Help: "Database statements that may still be running even though their connections are closed.",
	}, func() float64 { return float64(src.Statements()) }))
	add(m, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: namespace, Name: "ready",
		Help: "1 while the agent is accepting new connections on all its addresses, isn't draining, and isn't " +
			"limited to local services for lack of a majority; 0 otherwise.",
	}, func() float64 {
		if ready, _ := src.State(); ready {
			return 1
		}
		return 0
	}))
	add(m, &labelled{
		desc: prometheus.NewDesc(namespace+"_problems", "Problems shown by curfew status, by affected component. "+
			"There is no series unless there is a problem.", []string{"about"}, nil),
		kind: prometheus.GaugeValue,
		read: func() map[string]uint64 { _, problems := src.State(); return problems },
	})
	add(m, &labelled{
		desc: prometheus.NewDesc(namespace+"_sessions_unrevocable",
			"Live sessions that would stay live if their provider disabled the user.", []string{"provider"}, nil),
		kind: prometheus.GaugeValue,
		read: src.Unrevocable,
	})
	add(m, &labelled{
		desc: prometheus.NewDesc(namespace+"_connectors",
			"Connector names known to this node, by state: connected or away.", []string{"state"}, nil),
		kind: prometheus.GaugeValue,
		read: src.Connectors,
	})
	add(m, &labelled{
		desc: prometheus.NewDesc(namespace+"_connector_away_seconds",
			"How long a connector has been disconnected from all nodes. Only the last 100 to disconnect are reported.",
			[]string{"connector"}, nil),
		kind: prometheus.GaugeValue,
		read: src.AwayConnectors,
	})
	m.enforcer("sweeps_total", "Sweeps, in which the privileged process scans all sockets to find those of "+
		"ended sessions.", func() uint64 { n, _, _ := src.Enforcer(); return n })
	m.enforcer("sockets_swept_total", "Sockets of ended sessions that a sweep destroyed because the first layer "+
		"missed them.", func() uint64 { _, n, _ := src.Enforcer(); return n })
	m.enforcer("heartbeats_missing_total", "Missed heartbeats from the proxy process. After each one, "+
		"the privileged process sweeps immediately.", func() uint64 { _, _, n := src.Enforcer(); return n })
	add(m, &labelled{
		desc: prometheus.NewDesc(namespace+"_gate_packets_total",
			"Packets that the kernel gate didn't simply let through, by verdict.", []string{"verdict"}, nil),
		kind: prometheus.CounterValue,
		read: src.Gate,
	})
}

// enforcer adds a counter that the privileged process keeps.
func (m *Metrics) enforcer(name, help string, read func() uint64) {
	add(m, prometheus.NewCounterFunc(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, func() float64 { return float64(read()) }))
}

func add[C prometheus.Collector](m *Metrics, c C) C {
	m.registry.MustRegister(c)
	m.own = append(m.own, c)
	return c
}

func plainCounter(m *Metrics, name, help string) prometheus.Counter {
	return add(m, prometheus.NewCounter(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}))
}

func counterVec(m *Metrics, name, help string, labels ...string) *prometheus.CounterVec {
	return add(m, prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, labels))
}

func gaugeVec(m *Metrics, name, help string, labels ...string) *prometheus.GaugeVec {
	return add(m, prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help}, labels))
}

func histogram(m *Metrics, name, help string) prometheus.Histogram {
	return add(m, prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: namespace, Name: name, Help: help, Buckets: fastBuckets}))
}

// Handler serves the metrics over HTTP.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{Registry: m.registry})
}

// ConnectionOpened counts a new relayed connection.
func (m *Metrics) ConnectionOpened(service string) {
	m.connections.WithLabelValues(servicename.Plain(service)).Inc()
}

// ConnectionClosed counts the end of a relayed connection, and its payload in bytes.
func (m *Metrics) ConnectionClosed(service string, reason session.Reason, fromClient, fromUpstream uint64) {
	service = servicename.Plain(service) // thousands of connectors must not make thousands of series
	m.connections.WithLabelValues(service).Dec()
	m.connectionsTotal.WithLabelValues(service, string(reason)).Inc()
	m.bytes.WithLabelValues(service, "client").Add(float64(fromClient))
	m.bytes.WithLabelValues(service, "upstream").Add(float64(fromUpstream))
}

// Refused counts a refused connection. The service may be empty.
func (m *Metrics) Refused(service string, reason session.Reason) {
	m.refused.WithLabelValues(servicename.Plain(service), string(reason)).Inc()
}

// SessionEnded counts the end of a session.
func (m *Metrics) SessionEnded(reason session.Reason) {
	m.sessionsEnded.WithLabelValues(string(reason)).Inc()
}

// Killed records the duration of a kill, and how many sockets still existed afterwards.
func (m *Metrics) Killed(took time.Duration, left int) {
	m.killSeconds.Observe(took.Seconds())
	m.socketsLeft.Add(float64(left))
}

// Statements counts the database statements that were running when their connections were ended.
func (m *Metrics) Statements(s session.Statements) {
	m.statements.WithLabelValues("cancelled").Add(float64(s.Cancelled))
	m.statements.WithLabelValues("may-run").Add(float64(s.MayRun))
}

// DeadlineLate records how long after its deadline a session ended.
func (m *Metrics) DeadlineLate(late time.Duration) { m.lateness.Observe(late.Seconds()) }

// Destroyed counts sockets that a layer ("destroy", "userspace") has destroyed.
func (m *Metrics) Destroyed(layer string, sockets int) {
	m.sockets.WithLabelValues(layer).Add(float64(sockets))
}

// Order counts a kill or another order that takes access away. Kind must come from a fixed list.
func (m *Metrics) Order(kind string, over bool) {
	verdict := "not-over"
	if over {
		verdict = "over"
	}
	m.orders.WithLabelValues(kind, verdict).Inc()
}

// StoreError counts a failed operation ("load", "save", "delete") of the session store.
func (m *Metrics) StoreError(operation string) { m.storeErrors.WithLabelValues(operation).Inc() }

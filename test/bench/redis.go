// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/csv"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	redisRateName   = "redis-benchmark: requests/s"
	redisCPUName    = "redis-benchmark: CPU us/request"
	redisMedianName = "redis-benchmark: median us/request"
	redisP99Name    = "redis-benchmark: p99 us/request"
)

var redisMetrics = []metric{
	{name: redisRateName, more: true}, {name: redisCPUName}, {name: redisMedianName}, {name: redisP99Name},
}

// startRedis starts a Redis server without persistence.
func startRedis(ctx context.Context, s *setup) (stop func(), err error) {
	if s.upstream, err = freeAddr(); err != nil {
		return nil, err
	}
	p, err := launch(ctx, s.dir, exec.Command("redis-server", "--bind", "127.0.0.1", "--port", portOf(s.upstream),
		"--save", "", "--appendonly", "no", "--dir", s.dir), syscall.SIGTERM)
	if err != nil {
		return nil, err
	}
	if err := p.waitDial(ctx, s.upstream); err != nil {
		p.stop()
		return nil, fmt.Errorf("%w%s", err, p.logTail())
	}
	return p.stop, nil
}

// takeRedis runs redis-benchmark. The CPU time includes the handshakes of its connections.
func takeRedis(t *trial) error {
	ctx, cancel := context.WithTimeout(t.ctx, 2*time.Minute)
	defer cancel()
	var report string
	took, err := t.costOf(func() (err error) {
		report, err = output(exec.CommandContext(ctx, "redis-benchmark", "-h", "127.0.0.1", "-p", portOf(t.addr),
			"--tls", "--cert", t.pki.clientCert, "--key", t.pki.clientKey, "--cacert", t.pki.caFile,
			"-t", "get", "-c", "32", "-n", strconv.Itoa(t.sizes.requests), "--csv"))
		return err
	})
	if err != nil {
		return err
	}
	figures, err := parseRedisReport(report, "rps", "p50_latency_ms", "p99_latency_ms")
	if err != nil {
		return err
	}
	t.values[redisCPUName] = perUnit(took.cpu, t.sizes.requests)
	t.values[redisRateName], t.values[redisMedianName], t.values[redisP99Name] = figures[0], 1000*figures[1], 1000*figures[2]
	return nil
}

// parseRedisReport returns columns of the output of redis-benchmark --csv, for a single test.
func parseRedisReport(report string, columns ...string) (figures []float64, err error) {
	rows, err := csv.NewReader(strings.NewReader(report)).ReadAll()
	for _, column := range columns {
		if err != nil || len(rows) != 2 || !slices.Contains(rows[0], column) {
			return nil, fmt.Errorf("redis-benchmark printed no %s: %q", column, report)
		}
		v, err := strconv.ParseFloat(rows[1][slices.Index(rows[0], column)], 64)
		if err != nil {
			return nil, fmt.Errorf("%s of redis-benchmark: %w", column, err)
		}
		figures = append(figures, v)
	}
	return figures, nil
}

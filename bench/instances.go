package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"
)

// createRequest returns the body for instance i of a tenant.
func (l *load) createRequest(i int, t tenant) []byte {
	body := fmt.Appendf(nil, `{"server": {"name": "load-%d", "flavorRef": "1", "imageRef": "%s"`, i, l.image)
	if l.port {
		body = fmt.Appendf(body, `, "networks": [{"uuid": "%s"}]`, t.network)
	} else {
		body = append(body, `, "networks": "none"`...)
	}
	if l.volume {
		body = append(body, `, "block_device_mapping_v2": [{"source_type": "blank", "destination_type": "volume", `+
			`"volume_size": 1, "boot_index": -1, "delete_on_termination": true}]`...)
	}
	return append(body, "}}"...)
}

// created is the result of create.
type created struct {
	ids       []string
	perSecond float64
	agent     time.Duration // processor time for each instance
}

// create creates the instances in the projects in turn, and waits until all are ACTIVE.
func (l *load) create(ctx context.Context, a *agent) (created, error) {
	c := created{ids: make([]string, l.n)}
	before, start := a.processorTimes(), time.Now()
	done := progress{load: l, agent: a, since: start, before: before}
	_, all, err := each(l.n, l.clients, func(i int) error {
		due := time.Now()
		if l.rate > 0 { // a request that is sent late counts as slow
			due = start.Add(time.Duration(i) * time.Second / time.Duration(l.rate))
		}
		if err := sleep(ctx, time.Until(due)); err != nil {
			return err
		}
		var out struct{ Server identified }
		t := l.tenants[i%len(l.tenants)]
		_, err := l.doAs(ctx, t.token, "POST", "/compute/v2.1/servers", l.createRequest(i, t), &out,
			http.StatusAccepted)
		c.ids[i] = out.Server.ID
		done.add(time.Since(due))
		return err
	})
	if err != nil {
		return c, err
	}
	l.printf("create, accepted (202)   %8.0f /s   %s\n", float64(l.n)/all.Seconds(), percentiles(done.took))
	if err := l.waitActive(ctx); err != nil {
		return c, err
	}
	total, cost := time.Since(start), a.processorTimes().since(before, l.n)
	c.perSecond, c.agent = float64(l.n)/total.Seconds(), cost.agent
	l.printf("create, POST to ACTIVE   %8.0f /s   %d instances in %v\n", c.perSecond, l.n,
		total.Round(time.Millisecond))
	l.printf("processor time per create: %s\n", cost)
	return c, nil
}

// progressEvery is the number of creates between two lines of progress.
const progressEvery = 50_000

// progress collects the latencies of creates. It prints the figures of each part of a long run, which show
// whether the cost grows with the state.
type progress struct {
	load  *load
	agent *agent

	mu     sync.Mutex
	took   []time.Duration
	since  time.Time      // start of the present part
	before processorTimes // at that time
}

func (p *progress) add(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.took = append(p.took, took); len(p.took)%progressEvery != 0 {
		return
	}
	now := p.agent.processorTimes()
	p.load.printf("%7d  %4.0f /s   %s   %s; agent %d MiB\n", len(p.took), progressEvery/time.Since(p.since).Seconds(),
		percentiles(p.took[len(p.took)-progressEvery:]), now.since(p.before, progressEvery), p.agent.rss())
	p.since, p.before = time.Now(), now
}

func (l *load) delete(ctx context.Context, a *agent, ids []string) error {
	before, start := a.processorTimes(), time.Now()
	took, all, err := each(len(ids), l.clients, func(i int) error {
		_, err := l.do(ctx, "DELETE", "/compute/v2.1/servers/"+ids[i], nil, nil, http.StatusNoContent)
		return err
	})
	if err != nil {
		return err
	}
	l.printf("delete, accepted (204)   %8.0f /s   %s\n", float64(len(ids))/all.Seconds(), percentiles(took))
	if err := l.waitGone(ctx); err != nil {
		return err
	}
	l.printf("delete, to gone          %8.0f /s\n", float64(len(ids))/time.Since(start).Seconds())
	l.printf("processor time per delete: %s\n", a.processorTimes().since(before, len(ids)))
	return nil
}

// lists measures an administrator's reads. A page may hold fewer than n instances, because the agent
// limits its size.
func (l *load) lists(ctx context.Context, n int) error {
	detail := fmt.Sprintf("%s&limit=%d", allServers, n)
	page, err := l.servers(ctx, detail)
	if err != nil {
		return err
	}
	if len(page) == 0 {
		return errors.New("the list of instances is empty")
	}
	for _, q := range []struct{ what, path string }{
		{fmt.Sprintf("GET /servers/detail, %d", len(page)), detail},
		{"the same, status=ERROR", detail + "&status=ERROR"},
		{fmt.Sprintf("GET /ports, %d", len(page)), fmt.Sprintf("/network/v2.0/ports?limit=%d", len(page))},
		{fmt.Sprintf("GET /volumes/detail, %d", len(page)),
			fmt.Sprintf("%s/detail?all_tenants=1&limit=%d", volumesPath, len(page))},
		{"GET /servers/{id}", "/compute/v2.1/servers/" + page[0].ID}} {
		took, _, err := each(20, 1, func(int) error {
			_, err := l.do(ctx, "GET", q.path, nil, nil, http.StatusOK)
			return err
		})
		if err != nil {
			return err
		}
		l.printf("%-25s one at a time   %s\n", q.what, percentiles(took))
	}
	return nil
}

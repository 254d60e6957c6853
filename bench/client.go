package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// load is a minimal client of the APIs, so that it costs little of the machine.
type load struct {
	options
	url     string
	token   string // of the administrator
	user    string
	project string
	image   string // of all instances
	tenants []tenant
	http    *http.Client
	out     io.Writer     // of the results
	timeout time.Duration // for all builds, and for all deletes
}

type object = map[string]any

func (l *load) printf(format string, args ...any) { _, _ = fmt.Fprintf(l.out, format, args...) }

// do sends a request as the administrator.
func (l *load) do(ctx context.Context, method, path string, body, into any, want int) (http.Header, error) {
	return l.doAs(ctx, l.token, method, path, body, into, want)
}

// doAs sends body and decodes the answer into into. Both are JSON, unless they are bytes. Either may be
// nil.
func (l *load) doAs(ctx context.Context, token, method, path string, body, into any,
	want int) (_ http.Header, err error) {
	data, encoded := body.([]byte)
	if body != nil && !encoded {
		if data, err = json.Marshal(body); err != nil {
			return nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, l.url+path, bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Auth-Token", token)
	req.Header.Set("X-OpenStack-Nova-API-Version", "2.37") // the first in which an instance can have no port
	resp, err := l.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer := bytes.NewBuffer(make([]byte, 0, max(0, resp.ContentLength)+bytes.MinRead))
	if _, err = answer.ReadFrom(resp.Body); err != nil {
		return nil, err
	}
	if data = answer.Bytes(); resp.StatusCode != want {
		return nil, fmt.Errorf("%s %s: %d %s", method, path, resp.StatusCode, data)
	}
	switch into := into.(type) {
	case nil:
	case *[]byte:
		*into = data
	default:
		err = json.Unmarshal(data, into)
	}
	return resp.Header, err
}

// each runs f for 0..n-1 from c goroutines and returns the latencies and the first error.
func each(n, c int, f func(i int) error) ([]time.Duration, time.Duration, error) {
	took := make([]time.Duration, n)
	var next atomic.Int64
	var failed atomic.Pointer[error]
	var wg sync.WaitGroup
	start := time.Now()
	for range c {
		wg.Go(func() {
			for {
				i := int(next.Add(1)) - 1
				if i >= n || failed.Load() != nil {
					return
				}
				t := time.Now()
				if err := f(i); err != nil {
					failed.CompareAndSwap(nil, &err)
				}
				took[i] = time.Since(t)
			}
		})
	}
	wg.Wait()
	if err := failed.Load(); err != nil {
		return nil, 0, *err
	}
	return took, time.Since(start), nil
}

func percentiles(d []time.Duration) string {
	slices.Sort(d)
	at := func(p float64) time.Duration {
		return d[min(len(d)-1, int(p*float64(len(d))))].Round(10 * time.Microsecond)
	}
	return fmt.Sprintf("p50 %v  p90 %v  p99 %v  max %v", at(.5), at(.9), at(.99),
		d[len(d)-1].Round(10*time.Microsecond))
}

// sleep returns ctx's error if ctx ends before d has passed.
func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// profile takes a profile of the agent, and saves it if the options ask for that.
func (l *load) profile(ctx context.Context, name, query string) error {
	var data []byte
	if _, err := l.do(ctx, "GET", "/v1/agent/pprof/"+name+query, nil, &data, http.StatusOK); err != nil {
		return err
	}
	if l.profiles == "" {
		return nil
	}
	return os.WriteFile(filepath.Join(l.profiles, name+".pprof"), data, 0o644)
}

// liveHeap returns the bytes of the agent's objects after a garbage collection.
func (l *load) liveHeap(ctx context.Context) (float64, error) {
	if err := l.profile(ctx, "heap", ""); err != nil {
		return 0, err
	}
	var metrics []byte
	if _, err := l.do(ctx, "GET", "/v1/metrics", nil, &metrics, http.StatusOK); err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(metrics)) {
		if value, ok := strings.CutPrefix(line, "go_memstats_heap_alloc_bytes "); ok {
			return strconv.ParseFloat(strings.TrimSpace(value), 64)
		}
	}
	return 0, errors.New("the agent's metrics lack the size of its heap")
}

// reportMemory prints how much the agent's heap has grown since it had the given bytes.
func (l *load) reportMemory(ctx context.Context, a *agent, before float64) error {
	heap, err := l.liveHeap(ctx)
	if err == nil {
		l.printf("memory per instance: %.1f KiB; agent %.0f MiB in use, %d MiB resident; hosts %d MiB resident\n",
			(heap-before)/float64(l.n)/1024, heap/(1<<20), a.rss(), a.hostsRSS())
	}
	return err
}

package main

import (
	"context"
	"fmt"
	"net/http"
	"time"
)

// allServers is the list of the instances of all projects.
const allServers = "/compute/v2.1/servers/detail?all_tenants=1"

// waitActive waits until no instance is in BUILD, and returns an error if one has failed.
func (l *load) waitActive(ctx context.Context) error {
	if err := l.wait(ctx, allServers+"&limit=1&status=BUILD", "in BUILD"); err != nil {
		return err
	}
	return l.failed(ctx) // instances that failed after the last check
}

func (l *load) waitGone(ctx context.Context) error {
	return l.wait(ctx, allServers+"&limit=1", "there")
}

// The intervals of the checks for the end, and for failures.
const (
	lookEvery   = 5 * time.Millisecond
	failedEvery = 100 * time.Millisecond
)

// shown holds the fields of an instance that are needed here.
type shown struct {
	ID, Name string
	Fault    struct{ Message string }
}

// wait polls the list at path until it is empty. It returns an error if an instance has failed or
// the time is up.
func (l *load) wait(ctx context.Context, path, state string) error {
	end := time.Now().Add(l.timeout)
	var looked time.Time
	for {
		list, err := l.servers(ctx, path)
		if err != nil || len(list) == 0 {
			return err
		}
		if time.Since(looked) >= failedEvery {
			looked = time.Now()
			if err := l.failed(ctx); err != nil {
				return err
			}
		}
		if time.Now().After(end) {
			return fmt.Errorf("instance %s is still %s after %v", list[0].Name, state, l.timeout)
		}
		if err := sleep(ctx, lookEvery); err != nil {
			return err
		}
	}
}

// failed returns an error with the reason if an instance has failed.
func (l *load) failed(ctx context.Context) error {
	list, err := l.servers(ctx, allServers+"&limit=1&status=ERROR")
	if err != nil || len(list) == 0 {
		return err
	}
	return fmt.Errorf("instance %s is in ERROR: %s", list[0].Name, list[0].Fault.Message)
}

func (l *load) servers(ctx context.Context, path string) ([]shown, error) {
	var out struct{ Servers []shown }
	_, err := l.do(ctx, "GET", path, nil, &out, http.StatusOK)
	return out.Servers, err
}

// Command bench measures rates, latencies and memory of a development agent with the fake driver.
//
// It starts the agent's binary itself (-bin), creates -n instances with one port each from -c
// concurrent clients, waits until all are ACTIVE, lists them, and deletes them. It also prints the
// machine, because the results depend on it.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

func main() {
	bin := flag.String("bin", "bin/kilonova", "`PATH` of the agent")
	n := flag.Int("n", 1000, "number of instances")
	c := flag.Int("c", 32, "number of concurrent clients")
	hosts := flag.Int("hosts", 4, "number of simulated hosts")
	rounds := flag.Int("rounds", 1, "number of rounds")
	idle := flag.Duration("idle", 0, "time for which to watch the memory after the last round")
	volumes := flag.Bool("volumes", false, "measure volumes: create, attach, detach and delete one for each instance")
	var base setup
	flag.StringVar(&base.bin, "base-bin", "", "compare the rate of creates with that of the agent at this `PATH`")
	flag.IntVar(&base.hosts, "base-hosts", 0, "compare the rate of creates with that at this number of hosts")
	flag.Parse()
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt)
	defer cancel()
	var err error
	if base == (setup{}) {
		err = run(ctx, *bin, *n, *c, *hosts, *rounds, *idle, *volumes)
	} else {
		base = setup{cmp.Or(base.bin, *bin), cmp.Or(base.hosts, *hosts)}
		err = compare(ctx, setup{*bin, *hosts}, base, *n, *c, max(*rounds, 1))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, bin string, n, c, hosts, rounds int, idle time.Duration, volumes bool) error {
	start := time.Now()
	a, err := startAgent(ctx, bin, hosts)
	if err != nil {
		return err
	}
	defer a.stop()
	fmt.Printf("agent ready after %v\n", time.Since(start).Round(time.Millisecond))
	describeMachine(os.Stdout)
	fmt.Printf("agent: -dev -driver fake -hosts %d; %d instances, %d concurrent clients\n", hosts, n, c)
	l := a.load(c, os.Stdout)
	if err := l.login(ctx); err != nil {
		return err
	}
	if volumes {
		return l.volumeRound(ctx, n, c)
	}
	for round := range rounds {
		if rounds > 1 {
			fmt.Printf("\nround %d\n", round+1)
		}
		if err := l.round(ctx, a, n, c); err != nil {
			return err
		}
	}
	return l.watchIdle(ctx, a, idle)
}

// load is a minimal client of the Compute API, so that the client costs little of the machine.
type load struct {
	url, token     string
	project        string
	image, network string // of all instances
	http           *http.Client
	out            io.Writer     // of the results
	timeout        time.Duration // for all builds, and for all deletes
}

func (a *agent) load(clients int, out io.Writer) *load {
	return &load{url: a.url, out: out, timeout: 2 * time.Minute,
		http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients + 4}}}
}

func (l *load) printf(format string, args ...any) { _, _ = fmt.Fprintf(l.out, format, args...) }

func (l *load) do(ctx context.Context, method, path string, body, into any, want int) (http.Header, error) {
	var rd io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		rd = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, l.url+path, rd)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("X-Auth-Token", l.token)
	resp, err := l.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != want {
		return nil, fmt.Errorf("%s %s: %d %s", method, path, resp.StatusCode, data)
	}
	if into == nil {
		return resp.Header, nil
	}
	return resp.Header, json.Unmarshal(data, into)
}

type object = map[string]any

func (l *load) login(ctx context.Context) error {
	domain := object{"id": "default"}
	var issued struct {
		Token struct{ Project struct{ ID string } }
	}
	h, err := l.do(ctx, "POST", "/identity/v3/auth/tokens", object{"auth": object{
		"identity": object{"methods": []string{"password"}, "password": object{
			"user": object{"name": "admin", "password": "kilonova", "domain": domain}}},
		"scope": object{"project": object{"name": "admin", "domain": domain}}}}, &issued, http.StatusCreated)
	if err != nil {
		return err
	}
	l.token, l.project = h.Get("X-Subject-Token"), issued.Token.Project.ID
	var images struct{ Images []struct{ ID, Name string } }
	if _, err := l.do(ctx, "GET", "/image/v2/images", nil, &images, http.StatusOK); err != nil {
		return err
	}
	if len(images.Images) == 0 {
		return fmt.Errorf("the agent has no image")
	}
	l.image = images.Images[0].ID
	return l.findNetwork(ctx, l.project)
}

func (l *load) findNetwork(ctx context.Context, project string) error {
	var found struct{ Networks []struct{ ID string } }
	path := "/network/v2.0/networks?name=private&project_id=" + project
	if _, err := l.do(ctx, "GET", path, nil, &found, http.StatusOK); err != nil {
		return err
	}
	if len(found.Networks) == 0 {
		return errors.New("the agent has no network with the name private")
	}
	l.network = found.Networks[0].ID
	return nil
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

// create creates n instances and waits until all are ACTIVE. It returns their IDs and the rate.
func (l *load) create(ctx context.Context, n, c int) (ids []string, perSecond float64, err error) {
	ids = make([]string, n)
	start := time.Now()
	took, all, err := each(n, c, func(i int) error {
		var out struct{ Server struct{ ID string } }
		_, err := l.do(ctx, "POST", "/compute/v2.1/servers",
			object{"server": object{"name": fmt.Sprintf("load-%d", i), "flavorRef": "1", "imageRef": l.image,
				"networks": []object{{"uuid": l.network}}}}, &out, http.StatusAccepted)
		ids[i] = out.Server.ID
		return err
	})
	if err != nil {
		return nil, 0, err
	}
	l.printf("create, accepted (202)   %8.0f /s   %s\n", float64(n)/all.Seconds(), percentiles(took))
	if err := l.waitActive(ctx); err != nil {
		return nil, 0, err
	}
	total := time.Since(start)
	perSecond = float64(n) / total.Seconds()
	l.printf("create, POST to ACTIVE   %8.0f /s   %d instances in %v\n", perSecond, n, total.Round(time.Millisecond))
	return ids, perSecond, nil
}

func (l *load) round(ctx context.Context, a *agent, n, c int) error {
	ids, _, err := l.create(ctx, n, c)
	if err != nil {
		return err
	}
	l.printf("memory with %d instances: agent %d MiB, driver process %d MiB resident\n", n, a.rss(), a.driverRSS())
	if err := l.lists(ctx, n); err != nil {
		return err
	}
	start := time.Now()
	took, all, err := each(n, c, func(i int) error {
		_, err := l.do(ctx, "DELETE", "/compute/v2.1/servers/"+ids[i], nil, nil, http.StatusNoContent)
		return err
	})
	if err != nil {
		return err
	}
	l.printf("delete, accepted (204)   %8.0f /s   %s\n", float64(n)/all.Seconds(), percentiles(took))
	if err := l.waitGone(ctx); err != nil {
		return err
	}
	l.printf("delete, to gone          %8.0f /s\n", float64(n)/time.Since(start).Seconds())
	l.printf("memory after deletes: agent %d MiB, driver process %d MiB resident\n", a.rss(), a.driverRSS())
	return nil
}

// lists measures reads. A page may hold fewer than n instances, because the agent limits its size.
func (l *load) lists(ctx context.Context, n int) error {
	detail := fmt.Sprintf("/compute/v2.1/servers/detail?limit=%d", n)
	page, err := l.servers(ctx, detail)
	if err != nil {
		return err
	}
	if len(page) == 0 {
		return errors.New("the list of instances is empty")
	}
	for _, q := range []struct{ what, path string }{
		{fmt.Sprintf("GET /servers/detail, %d", len(page)), detail},
		{fmt.Sprintf("GET /ports, %d", len(page)), fmt.Sprintf("/network/v2.0/ports?limit=%d", len(page))},
		{"GET /servers/{id}", "/compute/v2.1/servers/" + page[0].ID}, {"GET /flavors", "/compute/v2.1/flavors"}} {
		took, _, err := each(200, 1, func(int) error {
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

// waitActive waits until no instance is in BUILD, and returns an error if one has failed.
func (l *load) waitActive(ctx context.Context) error {
	if err := l.wait(ctx, "/compute/v2.1/servers/detail?limit=1&status=BUILD", "in BUILD"); err != nil {
		return err
	}
	return l.failed(ctx) // instances that failed after the last check
}

func (l *load) waitGone(ctx context.Context) error {
	return l.wait(ctx, "/compute/v2.1/servers/detail?limit=1", "there")
}

// The check for failures is rarer, because the agent goes through all instances for it.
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
		select {
		case <-time.After(lookEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// failed returns an error with the reason if an instance has failed.
func (l *load) failed(ctx context.Context) error {
	list, err := l.servers(ctx, "/compute/v2.1/servers/detail?limit=1&status=ERROR")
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

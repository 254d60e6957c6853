package redfish

import (
	"cmp"
	"crypto/subtle"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/kilonova-cloud/kilonova/plugins/driver"
)

// Server is the HTTPS server that the drivers of a process share. The zero value is ready for use.
//
// Each job has a secret URL, which only the BMC gets. It fetches medium.iso there, whose job has that
// URL and the hash of the server's key. The medium posts to begin, fetches image and config-drive, and
// posts to result. The URL ends with the job.
type Server struct {
	mu      sync.Mutex
	drivers map[*Driver]bool
	http    *http.Server // nil without drivers
	socket  net.Listener // of http
	pin     string
}

const mediumFile = "medium.iso"

// bootID is shell code that the medium appends to the job's URL. Its value is only in the machine's memory,
// so a system that starts after a reset cannot continue a wipe. As a part of the job, it also works with
// the media of earlier releases.
const bootID = "$(cat /proc/sys/kernel/random/boot_id)"

func jobURL(c *config, token string) string { return "https://" + c.Listen + "/" + token }

// add serves the jobs of d. The first driver starts the server.
func (s *Server) add(d *Driver, address, dataDir string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.http == nil {
		cert, err := certificate(dataDir, address)
		if err != nil {
			return fmt.Errorf("certificate for the medium: %w", err)
		}
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return driver.Errorf(driver.KindUnavailable, "serve the medium: %v", err)
		}
		mux := http.NewServeMux()
		// The BMC has no boot id, nor has a job that an earlier release has begun.
		for _, path := range []string{"/{token}/{name}", "/{token}/{boot}/{name}"} {
			mux.Handle("GET "+path, s.handler((*Driver).serveFile))
			mux.Handle("POST "+path, s.handler((*Driver).serveReport))
		}
		server := &http.Server{Addr: address, Handler: mux, ReadHeaderTimeout: requestTimeout,
			IdleTimeout: requestTimeout, TLSConfig: &tls.Config{Certificates: []tls.Certificate{cert}},
			ErrorLog: d.logger.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug})}
		s.http, s.pin, s.drivers = server, pinOf(cert), map[*Driver]bool{}
		s.socket = listener
		go func() { _ = server.ServeTLS(listener, "", "") }() // ends with Close
	}
	if s.http.Addr != address {
		return invalid("listen has changed from %s (want a restart of the agent for that)", s.http.Addr)
	}
	s.drivers[d] = true
	return nil
}

// remove undoes add. The last driver stops the server.
func (s *Server) remove(d *Driver) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if delete(s.drivers, d); len(s.drivers) > 0 || s.http == nil {
		return nil
	}
	server := s.http
	s.http = nil
	defer func() { _ = s.socket.Close() }() // the server does not know it until ServeTLS has begun
	return server.Close()
}

// hostOf returns the host whose record is that of a system, or "".
func (s *Server) hostOf(system string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d := range s.drivers {
		if r, _ := d.current(); r.System == system {
			return d.settings().name
		}
	}
	return ""
}

// jobRequest is a request with the token of a job.
type jobRequest struct {
	*http.Request
	record record
	pin    string
}

func (s *Server) find(r *http.Request) (*Driver, jobRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for d := range s.drivers {
		now, _ := d.current()
		if subtle.ConstantTimeCompare([]byte(now.Job.Token), []byte(r.PathValue("token"))) == 1 {
			return d, jobRequest{r, now, s.pin}
		}
	}
	return nil, jobRequest{}
}

func (s *Server) handler(serve func(*Driver, http.ResponseWriter, jobRequest) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if d, req := s.find(r); d == nil {
			http.NotFound(w, r)
		} else if err := serve(d, w, req); err != nil {
			d.logger.Error("cannot answer the medium", "error", err)
			http.Error(w, "the driver's log has the cause", http.StatusInternalServerError)
		}
	})
}

func (d *Driver) serveFile(w http.ResponseWriter, r jobRequest) error {
	name, files := r.PathValue("name"), map[string]string{mediumFile: d.settings().Medium}
	if r.record.Stage == stageDeploying {
		files["image"], files["config-drive"] = r.record.Job.Image, d.drivePath()
	}
	if files[name] == "" {
		http.NotFound(w, r.Request)
		return nil
	}
	f, err := os.Open(files[name])
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	content := io.ReaderAt(f)
	if err == nil && name == mediumFile {
		content, err = d.medium(f, r)
	}
	if err == nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		http.ServeContent(w, r.Request, "", time.Time{}, io.NewSectionReader(content, 0, size))
	}
	return err
}

// medium returns the medium with its job, which scripts/redfish-medium/init reads.
func (d *Driver) medium(f *os.File, r jobRequest) (io.ReaderAt, error) {
	c, h := d.settings(), d.hardware()
	action, size, m := "wipe", int64(0), c.machine
	if r.record.Stage == stageDeploying {
		info, err := os.Stat(r.record.Job.Image)
		if err != nil {
			return nil, err
		}
		action, size = "deploy", info.Size()
	}
	url := jobURL(c, r.record.Job.Token) + "/" + bootID
	// No other value has a character that a shell would interpret.
	return withJob(f, r.record.Job.Slot, fmt.Sprintf("action=%s\nurl=%s\npin=%s\nmac=%s\naddress=%s\ngateway=%s\n"+
		"disk_serial=%s\ndisk_count=%d\nimage_size=%d\n", action, url, r.pin, h.mac(),
		m.Address, m.Gateway, m.DiskSerial, r.record.Job.Disks, size))
}

// serveReport stores a report before it answers, so that the medium repeats one that is lost.
func (d *Driver) serveReport(w http.ResponseWriter, r jobRequest) error {
	name := r.PathValue("name")
	if name != "begin" && name != "result" {
		http.NotFound(w, r.Request)
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, 1<<16))
	if err != nil {
		return err
	}
	result, limit := strings.TrimSpace(string(body)), time.Duration(d.settings().WriteTimeout)
	if result != resultOK {
		result = cmp.Or(d.presentable(result), "the medium has reported no reason")
	}
	// The media of earlier releases send neither.
	disks, _ := strconv.Atoi(r.URL.Query().Get("disks"))
	erased, _ := strconv.ParseInt(r.URL.Query().Get("bytes"), 10, 64)
	boot := r.PathValue("boot")
	defer d.poke()
	return d.update(func(now *record) {
		j := &now.Job
		if j.Token != r.record.Job.Token || j.Result != "" {
			return
		}
		if !j.Begun {
			j.Begun, j.Deadline = true, time.Now().Add(limit)
			j.BootID = boot
		}
		switch {
		case now.Stage == stageWiping && boot != j.BootID:
			j.Result = "the machine has restarted during the wipe"
		case name == "result":
			j.Result = result
			j.Disks, j.Erased = max(j.Disks, disks), erased
		}
	})
}

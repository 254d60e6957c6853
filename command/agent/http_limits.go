package agent

import (
	"io"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kilonova-cloud/kilonova/server/httpapi/connlimit"
)

// tooManyConnections is the answer to a connection over a limit.
const tooManyConnections = "HTTP/1.1 429 Too Many Requests\r\nConnection: close\r\nRetry-After: 1\r\n" +
	"Content-Type: text/plain\r\nContent-Length: 41\r\n\r\nToo many connections. Close one of them.\n"

// connectionLimits returns the limits of the HTTP port.
func (a *agent) connectionLimits() connlimit.Limits {
	api := &a.config.Server.API
	limits := connlimit.Limits{Total: api.Connections(), PerAddress: api.MaxConnectionsPerAddress,
		Proxies: api.Proxies()}
	if limits.Total < api.MaxConnections {
		a.logger.Info("HTTP connections are limited by the limit of open files", "max_connections", limits.Total)
	}
	var warned time.Time // only the goroutine that accepts calls Refuse
	limits.Refuse = func(c net.Conn) {
		a.http.refused.Add(1)
		if time.Since(warned) > time.Minute {
			warned = time.Now()
			a.logger.Warn("refusing HTTP connections; see server.api in the configuration", "remote", c.RemoteAddr(),
				"open", a.http.listener.Open())
		}
		if !a.config.TLS.HTTP { // a handshake would cost more than a refusal may
			_, _ = io.WriteString(c, tooManyConnections) // fits the empty buffer of the socket
		}
	}
	return limits
}

func (a *agent) connectionMetrics() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "kilonova_http_connections",
			Help: "Open connections to the HTTP port."}, func() float64 { return float64(a.http.listener.Open()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "kilonova_http_connections_refused_total",
			Help: "Connections that were refused at a limit."},
			func() float64 { return float64(a.http.refused.Load()) }),
	}
}

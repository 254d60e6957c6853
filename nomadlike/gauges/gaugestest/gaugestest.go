// Package gaugestest reads metrics in tests.
package gaugestest

import (
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Lines returns the samples of a scrape without the prefix of their names, such as `hosts{status="up"} 2`.
func Lines(c prometheus.Collector) (lines []string) {
	registry, answer := prometheus.NewRegistry(), httptest.NewRecorder()
	registry.MustRegister(c)
	handler := promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.PanicOnError})
	handler.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
	for line := range strings.SplitSeq(answer.Body.String(), "\n") {
		if sample, ok := strings.CutPrefix(line, "kilonova_"); ok {
			lines = append(lines, sample)
		}
	}
	return lines
}

package sampler

import (
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
	"github.com/kilonova-cloud/kilonova/nomadlike/usage"
	"github.com/kilonova-cloud/kilonova/plugins/atomicfile"
)

// ring has the newest means of one value in one range. It grows with them, because many guests are short-lived.
type ring struct {
	Means []float32 // NaN in a gap
	Last  int64     // the step of the last mean
	Count float32   // of the samples in it
}

// add includes a sample in the mean of the step that contains at.
func (r *ring) add(size usage.Range, at time.Time, sample float32) {
	step := size.StepAt(at)
	if step < r.Last { // the clock was set back
		r.Means = r.Means[:max(0, int64(len(r.Means))-(r.Last-step)-1)]
	}
	if step < r.Last || len(r.Means) == 0 {
		r.Last = step - 1
	}
	if added := int(min(step-r.Last, int64(size.Points))); added > 0 {
		r.Means = slices.Delete(r.Means, 0, max(0, len(r.Means)+added-size.Points))
		for range added - 1 {
			r.Means = append(r.Means, float32(math.NaN()))
		}
		r.Means = append(r.Means, 0)
		r.Last, r.Count = step, 0
	}
	r.Count++
	mean := &r.Means[len(r.Means)-1]
	*mean += (sample - *mean) / r.Count
}

// rings has a ring for each value, by range.
type rings map[string][]ring

// addTo adds a range to sum, whose last point is that of the step end.
func (all rings) addTo(sum []usage.Point, name string, end int64) {
	for value, r := range all[name] {
		offset := int64(len(sum)-len(r.Means)) + r.Last - end
		for i, mean := range r.Means {
			if at := int64(i) + offset; at >= 0 && at < int64(len(sum)) {
				sum[at].AddValue(value, mean)
			}
		}
	}
}

// history has the rings of the host and of each guest.
type history map[structs.InstanceID]rings

// add records p for the time between two samples, of at most an hour. from is zero for a first sample.
func (h history) add(id structs.InstanceID, from, to time.Time, p usage.Point) {
	if h[id] == nil {
		h[id] = rings{}
	}
	first := to
	if !from.IsZero() {
		between := to.Truncate(usage.Interval).Sub(from.Truncate(usage.Interval))
		first = to.Add(-min(max(between-usage.Interval, 0), time.Hour))
	}
	for name, size := range usage.Ranges {
		if h[id][name] == nil {
			h[id][name] = make([]ring, usage.Values)
		}
		for value := range p {
			for at := first; p.Has(value) && !at.After(to); at = at.Add(usage.Interval) {
				h[id][name][value].add(size, at, p[value])
			}
		}
	}
}

// savedRings is one record of the file. One record for all guests would need buffers of several times their size.
type savedRings struct {
	ID    structs.InstanceID
	Rings rings
}

func (h history) encode() ([]byte, error) {
	var data bytes.Buffer
	// Enough for full rings; growing by steps would take thrice the memory.
	data.Grow(len(h) * 48 << 10)
	packed, _ := gzip.NewWriterLevel(&data, gzip.HuffmanOnly) // the level is valid
	encoder := gob.NewEncoder(packed)
	for id, rings := range h {
		if err := encoder.Encode(savedRings{id, rings}); err != nil {
			return nil, err
		}
	}
	err := packed.Close()
	return data.Bytes(), err
}

func (s *Sampler) save() error {
	s.mu.Lock()
	data, err := s.history.encode()
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return atomicfile.Write(s.cfg.File, data, 0o600)
}

// load takes the history from the file, unless gzip's checksum shows damage.
func (s *Sampler) load() error {
	file, err := os.Open(s.cfg.File)
	if err != nil {
		return err
	}
	defer file.Close()
	packed, err := gzip.NewReader(file)
	if err != nil {
		return err
	}
	loaded, decoder := history{}, gob.NewDecoder(packed)
	for {
		var record savedRings
		if err := decoder.Decode(&record); err == io.EOF {
			s.history = loaded
			return nil
		} else if err != nil {
			return err
		}
		loaded[record.ID] = record.Rings
	}
}

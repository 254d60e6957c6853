package native

import (
	"cmp"
	"hash/maphash"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/networks"
	"github.com/kilonova-cloud/kilonova/nomadlike/state"
	"github.com/kilonova-cloud/kilonova/nomadlike/structs"
)

// instanceFilter selects instances. Empty fields select all.
type instanceFilter struct {
	project      structs.ProjectID
	all          bool // projects
	admin        bool // without it no host matches, because users could find out their hosts
	state        instances.VMState
	host, flavor string // name or id
	text         string // in lower case
}

// searchEntry has what filters compare of an instance.
type searchEntry struct {
	id               structs.InstanceID
	project          structs.ProjectID
	state            instances.VMState
	host, hostID     string
	flavor, flavorID string
	created          structs.Time
	// text has the name, the addresses and the host in lower case, each after a zero byte. Users search
	// text[:public], which lacks the host.
	text   string
	public int
}

func newSearchEntry(st state.Reader, i *instances.Instance) *searchEntry {
	addresses, _ := addressesOf(st, i.ID)
	text := strings.ToLower(i.Name) + "\x00" + strings.Join(addresses, "\x00")
	// The strings of an unpacked instance may share the memory of its whole record.
	return &searchEntry{id: clone(i.ID), project: clone(i.ProjectID), state: clone(i.VM), host: clone(i.Host),
		hostID: clone(string(i.HostID)), flavor: clone(i.Flavor.Name), flavorID: clone(string(i.Flavor.ID)),
		created: i.CreatedAt, text: text + "\x00" + strings.ToLower(i.Host), public: len(text)}
}

func clone[S ~string](s S) S { return S(strings.Clone(string(s))) }

func (f *instanceFilter) matches(e *searchEntry) bool {
	text := e.text
	if !f.admin {
		text = text[:e.public]
	}
	return (f.all || e.project == f.project) && (f.state == "" || e.state == f.state) &&
		(f.host == "" || f.admin && (e.host == f.host || e.hostID == f.host)) &&
		(f.flavor == "" || e.flavor == f.flavor || e.flavorID == f.flavor) &&
		(strings.Contains(text, f.text) || strings.HasPrefix(string(e.id), f.text))
}

const (
	gramSize = 3    // bytes of the pieces of text that are indexed
	buckets  = 2048 // the bitmaps take one bit for each bucket and instance
	// searchIdle is the time without a search after which the index is dropped.
	searchIdle = 15 * time.Minute
)

// searcher has the searchIndex of a server. The first search builds it, and later ones update it, so commits
// cost nothing. The zero value is ready, and may be used concurrently.
type searcher struct {
	mu    sync.Mutex
	index *searchIndex
	drop  *time.Timer
}

// find returns the newest instances in st that match, at most limit, and the number of all matches.
func (s *searcher) find(st state.Reader, f *instanceFilter, limit int) ([]structs.InstanceID, int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.index == nil {
		s.index = &searchIndex{seed: maphash.MakeSeed(), places: map[structs.InstanceID]int{}}
		s.index.addresses.Begin(st)
		s.drop = time.AfterFunc(searchIdle, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.index = nil
		})
	}
	s.drop.Reset(searchIdle)
	s.index.update(st)
	return s.index.find(f, limit)
}

// searchIndex finds the candidates for a filter without reading all instances. The terms of an entry are the
// values of its fields, the pieces of its text, and the beginnings of its id. Each term is hashed to a bucket,
// whose bitmap has the bit of the entry's place set. Bits may be set without cause, so candidates are checked.
type searchIndex struct {
	seed      maphash.Seed
	seen      state.Follower[instances.Instance]
	addresses networks.AddressFollower
	entries   []*searchEntry // oldest first; nil where an instance was deleted
	places    map[structs.InstanceID]int
	bitmaps   [buckets][]uint64 // missing words are 0
}

// update brings the index to the state st, which may be older than the previous one.
func (x *searchIndex) update(st state.Reader) {
	var added []*searchEntry
	for old, now := range instances.ChangedInstances(st, &x.seen) {
		id := cmp.Or(now, old).ID
		place, known := x.places[id]
		live := now != nil && !now.Deleted()
		if known && live && x.entries[place].created == now.CreatedAt {
			x.put(place, newSearchEntry(st, now))
			continue
		}
		if known {
			x.entries[place] = nil
			delete(x.places, id)
		}
		if live {
			added = append(added, newSearchEntry(st, now))
		}
	}
	x.addresses.Advance(st, func(device string) {
		if place, known := x.places[structs.InstanceID(device)]; known {
			x.put(place, newSearchEntry(st, instances.GetInstance(st, structs.InstanceID(device))))
		}
	})
	if len(x.entries) > 2*len(x.places) {
		x.rewrite(0, added)
	} else if len(added) > 0 {
		oldest, from := slices.MinFunc(added, byAge), len(x.entries)
		for from > 0 && (x.entries[from-1] == nil || byAge(x.entries[from-1], oldest) > 0) {
			from--
		}
		x.rewrite(from/64, added)
	}
}

// byAge is the reverse of the order of instances.NewestInstances.
func byAge(a, b *searchEntry) int {
	return cmp.Or(cmp.Compare(a.created, b.created), cmp.Compare(b.id, a.id))
}

// rewrite sorts added into the entries from a word of the bitmaps on, and removes the gaps there.
func (x *searchIndex) rewrite(word int, added []*searchEntry) {
	tail := slices.DeleteFunc(append(added, x.entries[64*word:]...), func(e *searchEntry) bool { return e == nil })
	slices.SortFunc(tail, byAge)
	x.entries = slices.Replace(x.entries, 64*word, len(x.entries), tail...)
	for b, bitmap := range &x.bitmaps {
		x.bitmaps[b] = bitmap[:min(word, len(bitmap))]
	}
	for n, e := range tail {
		// A search that matches most entries is much faster if they lie in memory in their order.
		moved := *e
		moved.text = strings.Clone(e.text)
		x.put(64*word+n, &moved)
	}
}

func (x *searchIndex) put(place int, e *searchEntry) {
	x.entries[place], x.places[e.id] = e, place
	terms := []string{string(e.project), string(e.state), e.host, e.hostID, e.flavor, e.flavorID}
	for _, term := range appendGrams(appendBeginnings(terms, string(e.id)), e.text) {
		bitmap := x.bitmap(term)
		for len(*bitmap) <= place/64 {
			*bitmap = append(*bitmap, 0)
		}
		(*bitmap)[place/64] |= 1 << (place % 64)
	}
}

func (x *searchIndex) bitmap(term string) *[]uint64 {
	return &x.bitmaps[maphash.String(x.seed, term)%buckets]
}

func appendGrams(terms []string, text string) []string {
	for ; len(text) >= gramSize; text = text[1:] {
		terms = append(terms, text[:gramSize])
	}
	return terms
}

func appendBeginnings(terms []string, id string) []string {
	for n := gramSize; n <= min(len(id), gramSize+2); n++ {
		terms = append(terms, id[:n])
	}
	return terms
}

// having returns a bitmap of the places that may have all terms, except for those that are "".
func (x *searchIndex) having(terms []string) []uint64 {
	all := slices.Repeat([]uint64{^uint64(0)}, (len(x.entries)+63)/64)
	for _, term := range terms {
		if term == "" {
			continue
		}
		bitmap := *x.bitmap(term)
		for w, word := range bitmap {
			all[w] &= word
		}
		clear(all[len(bitmap):])
	}
	return all
}

func (x *searchIndex) find(f *instanceFilter, limit int) (ids []structs.InstanceID, total int) {
	fields := x.having([]string{string(f.project), string(f.state), f.host, f.flavor})
	inText, inID := x.having(appendGrams(nil, f.text)), x.having(appendBeginnings(nil, f.text))
	for w := len(fields) - 1; w >= 0; w-- {
		for word := fields[w] & (inText[w] | inID[w]); word != 0; {
			bit := bits.Len64(word) - 1
			word &^= 1 << bit
			if place := 64*w + bit; place < len(x.entries) && x.entries[place] != nil && f.matches(x.entries[place]) {
				if total++; total <= limit {
					ids = append(ids, x.entries[place].id)
				}
			}
		}
	}
	return ids, total
}

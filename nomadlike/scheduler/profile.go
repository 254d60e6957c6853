package scheduler

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/jobs"
	"github.com/kilonova-cloud/kilonova/nomadlike/entity/providers"
	"github.com/kilonova-cloud/kilonova/nomadlike/hardware"
)

// profile has the parsed extra specs and image properties of a request, without amounts and names.
// Requests with the same signature share a profile and the filter results that it caches.
type profile struct {
	zone         string
	capabilities []capability     // on attributes that ClassOf includes
	liveCaps     []capability     // on load and names
	required     []string         // traits, sorted
	forbidden    []string         // traits, sorted
	devices      []hardware.Trait // traits that the guest's devices need
	extras       []providers.Need // resource classes that clients do not report
	image        imageNeeds
	bareMetal    bool // the flavor asks for it; an image, which any user can make, cannot

	// For the aggregate filters. The fields are empty unless a filter that uses them is enabled and
	// an aggregate has the metadata for it.
	aggregateSpecs  []aggregateSpec
	project, flavor string
	imageProperties []imageProperty

	// verdicts has the cached result for each class, by its number: verdictUnknown, or verdictBase
	// plus the position of the first filter that refuses the class (passes if none does).
	verdicts []uint8
	reasons  map[int32]string // reasons for refusals, by class number
}

const (
	verdictUnknown = 0
	verdictBase    = 1
	passes         = maxFilters // position after the last filter: no filter refuses
)

// query is a request with its parsed parts, as the filters see it.
type query struct {
	*Request
	*profile
	hints     hints
	servers   serverGroup
	scheduler *Scheduler
	live      []placedLive // the live filters that apply

	job     *jobs.Placement   // nil unless the request has a slot with rules
	counted map[jobs.Site]int // results of others

	weighedProperties []weighedProperty // of the image; empty while ImagePropertiesWeigher is off
}

// query parses a request. The result is valid until the next call.
func (s *Scheduler) query(r *Request) *query {
	q := &s.cache.query
	*q = query{Request: r, profile: s.cache.profileOf(r), scheduler: s, job: placementOf(s.reader, r.Slot)}
	if len(r.Hints) > 2 { // not empty, "{}" or "[]"
		q.hints = s.parseHints(r.Hints)
	}
	if s.cache.groups.likeness {
		q.weighedProperties = weighedProperties(r.ImageProps, s.cache.settings.ImagePropertyWeights)
	}
	q.servers = s.serverGroup(r)
	q.live = s.cache.liveFilters(q)
	return q
}

// profileOf returns the profile for a request. It parses the request only if there is no profile
// with the same signature.
func (c *Cache) profileOf(r *Request) *profile {
	c.signature = c.appendSignature(c.signature[:0], r)
	if p, ok := c.profiles[string(c.signature)]; ok {
		return p
	}
	if len(c.profiles) >= maxProfiles {
		clear(c.profiles)
	}
	p := c.parseProfile(r)
	c.profiles[string(c.signature)] = p
	return p
}

// pair is an extra spec or image property that a filter reads.
type pair struct {
	kind       byte // 's' extra spec, 'i' image property
	key, value string
}

// appendSignature appends an encoding of everything that parseProfile reads. Requests with equal
// signatures have equal profiles.
func (c *Cache) appendSignature(b []byte, r *Request) []byte {
	b = appendString(b, r.Zone)
	if c.groups.tenants {
		b = appendString(b, string(r.ProjectID))
	}
	if c.groups.types {
		b = appendString(b, r.Flavor)
	}
	pairs := c.pairs[:0]
	// order-free: the pairs are sorted below
	for k, v := range r.ExtraSpecs {
		if specMatters(k) {
			pairs = append(pairs, pair{'s', k, v})
		}
	}
	// order-free: the pairs are sorted below
	for k, v := range r.ImageProps {
		if propertyMatters(k) || c.groups.properties[k] {
			pairs = append(pairs, pair{'i', k, v})
		}
	}
	slices.SortFunc(pairs, func(x, y pair) int {
		if x.kind != y.kind {
			return int(x.kind) - int(y.kind)
		}
		return strings.Compare(x.key, y.key)
	})
	for _, p := range pairs {
		b = append(b, p.kind)
		b = appendString(appendString(b, p.key), p.value)
	}
	c.pairs = pairs
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// specMatters reports whether a filter of this package reads the extra spec.
func specMatters(key string) bool {
	if !strings.Contains(key, ":") || key == specMaxPhysAddr || strings.HasPrefix(key, "capabilities:") ||
		strings.HasPrefix(key, aggregateScope) || hardware.ReadForTraits(key) {
		return true
	}
	if _, ok := grouped(key, "trait"); ok {
		return true
	}
	_, ok := grouped(key, "resources")
	return ok
}

// propertyMatters reports whether a filter of this package reads the image property.
func propertyMatters(key string) bool {
	return strings.HasPrefix(key, "trait:") || slices.Contains(imageKeys, key) || hardware.ReadForTraits(key)
}

func (c *Cache) parseProfile(r *Request) *profile {
	p := &profile{zone: r.Zone, image: parseImageNeeds(r.ImageProps),
		devices: hardware.Traits(r.ExtraSpecs, r.ImageProps)}
	p.bareMetal = r.ExtraSpecs["trait:"+instances.TraitBareMetal] == "required"
	var groups map[string]*providers.Need
	p.extras, groups = parseNeeds(r.ExtraSpecs)
	// order-free: a host has to meet all of the requirements
	for key, value := range r.ExtraSpecs {
		p.addCapability(key, value)
		p.addAggregateSpec(key, value)
		if t, ok := grouped(key, "trait"); ok && groups[groupOfSpec(key, "trait")] == nil {
			switch value {
			case "required":
				p.required = append(p.required, t)
			case "forbidden":
				p.forbidden = append(p.forbidden, t)
			}
		}
	}
	// order-free: a host has to meet all of the requirements
	for key, value := range r.ImageProps {
		if t, ok := strings.CutPrefix(key, "trait:"); ok && value == "required" {
			p.required = append(p.required, t)
		}
		if value != "" && c.groups.properties[key] {
			p.imageProperties = append(p.imageProperties, imageProperty{key, value})
		}
	}
	if c.groups.tenants {
		p.project = string(r.ProjectID)
	}
	if c.groups.types {
		p.flavor = r.Flavor
	}
	slices.Sort(p.required)
	p.required = slices.Compact(p.required)
	slices.Sort(p.forbidden)
	slices.SortFunc(p.capabilities, compareCapabilities)
	slices.SortFunc(p.liveCaps, compareCapabilities)
	slices.SortFunc(p.aggregateSpecs, compareAggregateSpecs)
	slices.SortFunc(p.imageProperties, func(a, b imageProperty) int { return strings.Compare(a.key, b.key) })
	return p
}

// verdict returns the position of the first static filter that refuses the host's class, or passes.
// The result is cached in the profile.
func (c *Cache) verdict(q *query, h *candidate) int {
	if int(h.class) < len(q.verdicts) {
		if v := q.verdicts[h.class]; v != verdictUnknown {
			return int(v) - verdictBase
		}
	}
	return c.evaluateClass(q, h)
}

// evaluateClass runs the static filters on the host's class and caches the result.
func (c *Cache) evaluateClass(q *query, h *candidate) int {
	if n := int(c.classCount); len(q.verdicts) < n {
		q.profile.verdicts = append(q.profile.verdicts, make([]uint8, n-len(q.verdicts))...)
	}
	at := passes
	for i, f := range c.filters {
		f, ok := f.(staticFilter)
		if !ok {
			continue
		}
		if why := f.refuse(q.profile, h); why != "" {
			at = i
			if q.profile.reasons == nil {
				q.profile.reasons = map[int32]string{}
			}
			q.profile.reasons[h.class] = why
			break
		}
	}
	q.profile.verdicts[h.class] = uint8(at + verdictBase)
	return at
}

package scheduler

import "github.com/kilonova-cloud/kilonova/nomadlike/structs"

// volumeWeigher is the name under which Best shows the weight of having the data of an instance's volumes. Few hosts
// have any, so it is no part of a survey. Operators cannot change it.
const volumeWeigher = "VolumeWeigher"

// volumeWeight is that of all volumes. It outweighs the default weighers together, except for failed builds.
const volumeWeight = 10

// byVolumes returns the weight of a host by its volumes. What a job or a server group prefers comes first; the data
// can follow the guest.
func (q *query) byVolumes(host structs.HostID) float64 {
	for _, share := range q.Shares {
		if share.HostID == host && !q.prefers() && !q.servers.soft() {
			return float64(volumeWeight * share.Part)
		}
	}
	return 0
}

// bestByVolumes returns the index of the feasible host whose weight with byVolumes is highest and above top, or -1.
func (s *survey) bestByVolumes(c *Cache, q *query, top float64) int {
	best := -1
	for _, share := range q.Shares {
		i, known := c.positions[share.HostID]
		bonus := q.byVolumes(share.HostID)
		if !known || bonus == 0 || s.verdicts[i] != passes {
			continue
		}
		if weight := s.weight(c, i) + bonus; weight > top {
			best, top = i, weight
		}
	}
	return best
}

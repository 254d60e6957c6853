package scheduler

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

func TestBareMetalTakesOneInstanceThatAsksForIt(t *testing.T) {
	t.Parallel()
	w, h := newWorld(), hostNo(1)
	h.Traits = []string{instances.TraitBareMetal}
	w.put(h)
	requests := []Request{small(1), small(2), small(3)}
	requests[0].ImageProps = map[string]string{"trait:" + instances.TraitBareMetal: "required"}
	requests[1].require(instances.TraitBareMetal)
	requests[2].require(instances.TraitBareMetal)
	placed := w.scheduler(t, NewCache()).Place(requests)
	require.Contains(t, placed[0].Explanation.Refused[0].Example, "the flavor does not require the trait")
	require.Equal(t, h.ID, placed[1].HostID)
	require.Contains(t, placed[2].Explanation.Refused[0].Example, "another instance has the machine")
}

func TestReservedBareMetalTakesOnlyItsProject(t *testing.T) {
	t.Parallel()
	w, h := newWorld(), hostNo(1)
	h.Traits = []string{instances.TraitBareMetal}
	h.Attributes = map[string]string{instances.AttributeReservedFor: "shop"}
	w.put(h)
	requests := []Request{small(1), small(2)}
	requests[0].ProjectID, requests[1].ProjectID = "other", "shop"
	requests[0].require(instances.TraitBareMetal)
	requests[1].require(instances.TraitBareMetal)
	placed := w.scheduler(t, NewCache()).Place(requests)
	require.Contains(t, placed[0].Explanation.Refused[0].Example, "reserved for another project")
	require.Equal(t, h.ID, placed[1].HostID)
}

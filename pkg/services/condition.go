package services

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/mustermetal/muster/pkg/cluster"
)

// ConditionNodeAddresses is the type of the status condition that stores a Service's NodePool.
const ConditionNodeAddresses = "muster.dev/NodeAddresses"

const (
	reasonPrivate, reasonPublic = "PrivateAddresses", "PublicAddresses"
	messagePrefix               = "pool "
)

// Condition is an entry of a Service's status.conditions.
type Condition struct {
	Type               string      `json:"type"`
	Status             string      `json:"status"`
	Reason             string      `json:"reason"`
	Message            string      `json:"message"`
	LastTransitionTime string      `json:"lastTransitionTime"`
	ObservedGeneration json.Number `json:"observedGeneration,omitempty"`
}

func nodePoolIn(conditions []Condition) NodePool {
	for _, c := range conditions {
		if c.Type == ConditionNodeAddresses {
			at := NodePool{strings.TrimPrefix(c.Message, messagePrefix), cluster.AddressPrivate}
			if c.Reason == reasonPublic {
				at.Of = cluster.AddressPublic
			}
			return at
		}
	}
	return NodePool{}
}

// ConditionsFor returns the Service's conditions with the given pool, or without one if it is zero.
func (s *Service) ConditionsFor(at NodePool, now time.Time) []Condition {
	all := slices.DeleteFunc(slices.Clone(s.Conditions), func(c Condition) bool { return c.Type == ConditionNodeAddresses })
	if at == (NodePool{}) {
		return all
	}
	reason := reasonPrivate
	if at.Of == cluster.AddressPublic {
		reason = reasonPublic
	}
	return append(all, Condition{Type: ConditionNodeAddresses, Status: "True", Reason: reason, Message: messagePrefix + at.Name, LastTransitionTime: now.UTC().Format(time.RFC3339)})
}

func (s *Service) atNodes() bool { return s.NodePool != NodePool{} }

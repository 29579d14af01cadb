package codec

import (
	"errors"
	"fmt"
)

// A cluster has one format version for everything that its nodes store and exchange: log entries, snapshots, data
// directories, gossip and messages. This program reads the data of all versions, but writes only OldestVersion and
// NewestVersion, each of which has a protocol in transport/protocol.go. In cluster/internal/controller, migrate.go brings
// older data to the former, and formatupgrade.go raises the version to the latter once every node supports it.
//
//	1  the first version
//	2  the catalogue has the cluster's version and the nodes' zones; nodes exchange their
//	   versions; a node stops at a log entry of an unknown kind
//	3  pairs can expire, keys of one slot can be changed together, buckets can have hash tags,
//	   and the catalogue has users
//	4  the map can have split shards
//	5  several shards can move at once; a cluster can have more than 64 nodes and 256 shards; a new
//	   shard's state may be only in its parent's log
//	6  buckets can be ordered, and stores have their indexes; bundles can contain increments
//	7  one log entry can add several users
//	8  values can be hashes; answers to reads can have log positions
//	9  a bundle can have commands of several clients
//	10 buckets can have quotas; shards can have receipts; expiries can have the remainder of a deadline
//	11 a client can cancel a command
//	12 shards can spill idle sessions to disk; the catalogue recognises repeated changes of buckets;
//	   an increment can create a key with a TTL
//	13 the catalogue has the nodes' health
//	14 the map can ask for copysets
//	15 the IDs of new buckets come from a clock, and are added to the versions of their values
//	16 leaders name the pairs that expire
//	17 batches of swaps and increments have a result for each key, which sessions store
//	18 the number of replicas can change; gathering can end, and the catalogue keeps the map from before a heal
//	19 buckets can be renamed and replaced; requests carry the generation of a bucket's name
//	20 nodes migrate older data at their start; a bucket can have one slot, and be held for its copy; the catalogue has the nodes' Redis buckets;
//	   an atomic change can have pieces, and can require that missing keys have stayed so; gateways can claim keys;
//	   a command can carry a receipt
//	21 writes carry stamps; a command can clear a bucket; nodes exchange beats, and say how long they held a request;
//	   sessions and receipts do not age during gaps between entries; the catalogue has the sizes of kept buckets, and the
//	   times at which users were removed
const (
	FirstVersion  = 1
	NewestVersion = 21
)

// The oldest programs that work with this one. Code that exists only for older ones is deleted.
const (
	// OldestRelease is the oldest release whose nodes and clients work with this program's during a rolling upgrade.
	OldestRelease = "1.6.0"
	// OldestVersion is the format version of OldestRelease.
	OldestVersion = 20
)

// The features of the newest format. Compare a cluster's version with these, and never with NewestVersion: that
// would turn the feature off again during the next upgrade.
const (
	// StampsVersion is the first version in which the writes of gateways carry a stamp, and leaders ask whether
	// their clients still wait.
	StampsVersion = 21
	// ClearVersion is the first version with commands of KindClear.
	ClearVersion = 21
	// BeatsVersion is the first version in which nodes exchange beats.
	BeatsVersion = 21
	// GapsVersion is the first version in which the time stamp of a log entry can mark a gap.
	GapsVersion = 21
	// KeptPairsVersion is the first version in which a switch records the size of the contents that it keeps.
	KeptPairsVersion = 21
	// RemovalsVersion is the first version in which the removal of a user has a time.
	RemovalsVersion = 21
	// CursorsVersion is the first version in which all nodes know the tags of every kind of cursor.
	CursorsVersion = 21
)

// These versions only decide what old log entries did. Nothing else may depend on them.
const (
	// ZonesVersion is the first version with zones in the catalogue.
	ZonesVersion = 2
	// ChangesVersion is the first version with expiry, changes, hash tags and users.
	ChangesVersion = 3
	// SplitsVersion is the first version whose maps can have split shards.
	SplitsVersion = 4
	// GrowthVersion is the first version with parallel moves, and with more than sharding.MaxNodes nodes
	// or sharding.MaxShards shards. This program splits shards only in clusters that have it.
	GrowthVersion = 5
	// HealthVersion is the first version with commands of KindHealth.
	HealthVersion = 13
	// CopysetsVersion is the first version with commands of KindRegroup.
	CopysetsVersion = 14
	// IdentityVersion is the first version with commands of KindNumbered.
	IdentityVersion = 15
	// ReplicasVersion is the first version in which the number of replicas can change.
	ReplicasVersion = 18
	// GatheredVersion is the first version with commands of KindGathered.
	GatheredVersion = 18
	// SwitchVersion is the first version in which a bucket can take another name.
	SwitchVersion = 19
	// OneSlotVersion is the first version in which the ID of a bucket can have sharding.OneSlot or sharding.Spread.
	OneSlotVersion = 20
)

// ErrNewer means that a newer version of manykv wrote the data, and this version cannot continue
// from there.
var ErrNewer = errors.New("written by a newer version of manykv: update this node")

// CheckKnown returns ErrNewer if this program does not know the kind of a command. Skipping such an
// entry would make this replica's state differ from the others'. It returns nil for bytes that are
// not a command.
func CheckKnown(command []byte) error {
	if len(command) < headerBytes {
		return nil
	}
	version, kind := command[0], withoutReceipt(command[1])
	switch {
	case version < CommandVersion:
		return nil
	case version > CommandVersion:
		return fmt.Errorf("%w (command format %d, this node reads up to %d)", ErrNewer, version, CommandVersion)
	case KindSet <= kind && kind <= lastDataKind, KindInit <= kind && kind <= lastCatalogueKind,
		KindCancel <= kind && kind <= KindClear, kind == 0:
		return nil
	}
	return fmt.Errorf("%w (unknown command kind %d)", ErrNewer, kind)
}

package kv

import "fmt"

// String returns the name by which logs and dumps refer to the kind.
func (k Kind) String() string {
	if name, known := kindNames[k]; known {
		return name
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

var kindNames = map[Kind]string{
	KindSet:          "set",
	KindDelete:       "delete",
	KindLead:         "lead",
	KindIncrement:    "increment",
	KindSwap:         "swap",
	KindPiece:        "piece",
	KindLast:         "last",
	KindDrop:         "drop",
	KindBundle:       "bundle",
	KindSetFor:       "set-for",
	KindChange:       "change",
	KindLastFor:      "last-for",
	KindSweep:        "sweep",
	KindSplit:        "split",
	KindOrder:        "order",
	KindInit:         "init",
	KindCreateBucket: "create-bucket",
	KindNodeAddr:     "node-addr",
	KindAddNode:      "add-node",
	KindRemoveNode:   "remove-node",
	KindReplaceNode:  "replace-node",
	KindMove:         "move",
	KindMoved:        "moved",
	KindForgetNode:   "forget-node",
	KindDeleteBucket: "delete-bucket",
	KindDropped:      "dropped",
	KindNewClient:    "new-client",
	KindAbort:        "abort",
	KindRise:         "rise",
	KindNodeZone:     "node-zone",
	KindMakeBucket:   "make-bucket",
	KindAddUser:      "add-user",
	KindSetUser:      "set-user",
	KindRemoveUser:   "remove-user",
	KindReserve:      "reserve",
	KindPublish:      "publish",
	KindMakeOrdered:  "make-ordered",
	KindOrderBucket:  "order-bucket",
	KindUsersPiece:   "users-piece",
	KindAddUsers:     "add-users",
}

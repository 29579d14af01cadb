package sharding

// NextMove is NextMoveIn without zones and with all nodes available.
//
// Deprecated: Use [Map.Plan].
func (m *Map) NextMove() (Move, bool) { return m.NextMoveIn(nil, nil) }

// NextMoveIn returns the first of NextMoves, or false if a move is in progress or none is needed.
//
// Deprecated: Use [Map.Plan].
func (m *Map) NextMoveIn(zones Zones, away []NodeID) (Move, bool) {
	if m.Moving() != nil {
		return Move{}, false
	}
	moves := m.NextMoves(zones, away)
	if len(moves) == 0 {
		return Move{}, false
	}
	return moves[0], true
}

// NextMoves is NextRepairs without lost nodes.
//
// Deprecated: Use [Map.Plan].
func (m *Map) NextMoves(zones Zones, away []NodeID) []Move { return m.NextRepairs(zones, away, nil) }

// NextRepairs is Plan for a Situation with these fields.
//
// Deprecated: Use [Map.Plan].
func (m *Map) NextRepairs(zones Zones, away, lost []NodeID, stuck ...Shard) []Move {
	return m.Plan(Situation{Zones: zones, Away: away, Lost: lost, Stuck: stuck})
}

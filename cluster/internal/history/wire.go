package history

import (
	"encoding/binary"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// report is a node's load, sent to the others.
type report struct {
	node   sharding.NodeID
	newest uint64 // number of the newest step, by the node's own count
	steps  []Load // newest first
}

// append encodes a report:
//
//	version u8 · node string · newest varint · steps
func (t *report) append(dst []byte) []byte {
	dst = codec.AppendString(append(dst, peer.WireVersion), string(t.node))
	return appendLoads(binary.AppendUvarint(dst, t.newest), t.steps)
}

func decodeReport(b []byte) (report, error) {
	d := peer.NewDecoder(b)
	t := report{node: sharding.NodeID(d.String()), newest: d.Uvarint()}
	t.steps = decodeLoads(d)
	return t, d.Finish()
}

// append encodes a snapshot:
//
//	version u8 · steps · count varint · count × (node string · newest varint · ago varint)
func (p *snapshot) append(dst []byte) []byte {
	dst = appendLoads(append(dst, peer.WireVersion), p.steps)
	dst = binary.AppendUvarint(dst, uint64(len(p.reporters)))
	for _, t := range p.reporters {
		dst = codec.AppendString(dst, string(t.node))
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, t.newest), t.ago)
	}
	return dst
}

func decodeSnapshot(b []byte) (snapshot, error) {
	d := peer.NewDecoder(b)
	p := readSnapshot(d)
	return p, d.Finish()
}

func readSnapshot(d *codec.Decoder) snapshot {
	p := snapshot{steps: decodeLoads(d)}
	p.reporters = make([]reporterSnapshot, d.Count(3))
	for i := range p.reporters {
		t := reporterSnapshot{node: sharding.NodeID(d.String()), newest: d.Uvarint(), ago: d.Uvarint()}
		if t.ago >= maxSteps {
			d.Fail("a step %d steps ago, want less than %d", t.ago, maxSteps)
		}
		p.reporters[i] = t
	}
	return p
}

// The first bytes of requests and answers. Nodes that know only reports take them for unknown versions, and drop them.
const (
	requestMark = 0xf0
	answerMark  = 0xf1
)

// appendRequest encodes a request for the load of single nodes:
//
//	requestMark · version u8 · node string
func appendRequest(dst []byte, asker sharding.NodeID) []byte {
	return codec.AppendString(append(dst, requestMark, peer.WireVersion), string(asker))
}

// decodeRequest decodes what follows the mark.
func decodeRequest(b []byte) (sharding.NodeID, error) {
	d := peer.NewDecoder(b)
	asker := sharding.NodeID(d.String())
	if err := d.Finish(); err != nil {
		return "", err
	}
	return asker, nil
}

// appendAnswer encodes a snapshot with the load of single nodes:
//
//	answerMark · snapshot · count varint · count × (node string · count varint · count × (ago varint · version u8 · steps))
func (p *snapshot) appendAnswer(dst []byte) []byte {
	dst = binary.AppendUvarint(p.append(append(dst, answerMark)), uint64(len(p.nodes)))
	for _, n := range p.nodes {
		dst = binary.AppendUvarint(codec.AppendString(dst, string(n.node)), uint64(len(n.steps)))
		for _, s := range n.steps {
			dst = append(binary.AppendUvarint(dst, uint64(s.number)), s.load...)
		}
	}
	return dst
}

// decodeAnswer decodes what follows the mark.
func decodeAnswer(b []byte) (snapshot, error) {
	d := peer.NewDecoder(b)
	p := readSnapshot(d)
	p.nodes = make([]nodeSnapshot, d.Count(2))
	for i := range p.nodes {
		n := &p.nodes[i]
		n.node = sharding.NodeID(d.String())
		before := uint64(maxSteps)
		for range d.Count(loadBytes) {
			ago, version, loads := d.Uvarint(), d.U8(), decodeLoads(d)
			if ago >= before || version != peer.WireVersion || len(loads) != 1 {
				d.Fail("%d steps of version %d, %d steps ago; want one, less than %d ago", len(loads), version, ago, before)
				break
			}
			n.steps = append(n.steps, nodeStep{int64(ago), appendLoads([]byte{version}, loads)})
			before = ago
		}
	}
	return p, d.Finish()
}

// loadBytes is the minimum size of an encoded load.
const loadBytes = 3 + int(Kinds)*(1+DurationBuckets+1)

// appendLoads encodes the load of some steps:
//
//	count varint · count × (nodes varint · failed varint · disk varint · 2 × (keys varint · 19 × requests varint))
func appendLoads(dst []byte, steps []Load) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(steps)))
	for i := range steps {
		l := &steps[i]
		dst = binary.AppendUvarint(dst, l.Nodes)
		dst = binary.AppendUvarint(dst, l.Failed)
		dst = binary.AppendUvarint(dst, l.Disk)
		for k := range Kinds {
			dst = binary.AppendUvarint(dst, l.Keys[k])
			for _, n := range l.Took[k] {
				dst = binary.AppendUvarint(dst, n)
			}
		}
	}
	return dst
}

func decodeLoads(d *codec.Decoder) []Load {
	count := d.Count(loadBytes)
	if count > maxSteps {
		d.Fail("%d steps, at most %d are allowed", count, maxSteps)
		return nil
	}
	steps := make([]Load, count)
	for i := range steps {
		l := &steps[i]
		l.Nodes = d.Uvarint()
		l.Failed = d.Uvarint()
		l.Disk = d.Uvarint()
		for k := range Kinds {
			l.Keys[k] = d.Uvarint()
			for b := range l.Took[k] {
				l.Took[k][b] = d.Uvarint()
			}
		}
	}
	return steps
}

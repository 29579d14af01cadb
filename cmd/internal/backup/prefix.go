package backup

import (
	"context"
	"path"
)

// S3 has no directories, so s3://BUCKET/NAME may mean an object or the objects under NAME/.

// AsDir reads an S3 place as a directory, for commands that need one. It returns other places
// unchanged.
func (p *Place) AsDir() *Place {
	in, isS3 := p.storage.(objects)
	if !isS3 || p.IsDir() {
		return p
	}
	in.dir += p.name + "/"
	dir := *p
	dir.storage = in
	dir.name = ""
	dir.text += "/"
	return &dir
}

// Resolve returns AsDir if that has backups and no object has the place's name, and otherwise p.
// It ignores errors, because a policy may allow access to only one of the two.
func (p *Place) Resolve(ctx context.Context) *Place {
	dir := p.AsDir()
	if extension := path.Ext(p.name); dir == p || extension == ".backup" || extension == ".base" {
		return p
	}
	names, err := dir.backups(ctx)
	if err == nil && len(names) == 0 {
		names, _ = dir.storage.list(ctx, archivePrefix)
	}
	if len(names) == 0 {
		return p
	}
	if object, err := p.storage.open(ctx, p.name); err == nil {
		object.close()
		return p
	}
	return dir
}

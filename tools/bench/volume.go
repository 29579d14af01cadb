package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/jepsen/disk"
	"github.com/manykv/manykv/jepsen/throttle"
)

// The values of --volume. With localDisk, nodes use the machine's own disk and keep their page cache.
const gp3Volume, slowVolume, localDisk = "gp3", "slow", "local"

var volumeLimits = map[string]throttle.Limits{
	gp3Volume:  throttle.GP3(),
	slowVolume: {BytesPerSecond: 57 << 20, OperationsPerSecond: 500, Latency: 2 * time.Millisecond},
}

// volume is ext4 on an imitated cloud volume. However this process ends, the kernel releases everything: the mounts
// are in private namespaces, the loop device detaches itself when it is unused, and the server dies with its parent.
type volume struct {
	dir    string
	device string // such as loop0
	server *jobProcess
}

// imageJob is the job that serves a volume's blocks.
type imageJob struct {
	Dir    string
	Bytes  int64
	Limits throttle.Limits
}

func (j *imageJob) run(ctx context.Context) error {
	if err := disk.ServeImage(j.Dir, j.Bytes, j.Limits); err != nil {
		return err
	}
	fmt.Println(strconv.Quote(filepath.Join(j.Dir, disk.ImageName)))
	<-ctx.Done()
	return nil
}

// mountVolume creates dir and mounts an empty volume on it. Close volumes in the reverse order, because the server
// of each one inherits the mounts of those before it.
func mountVolume(ctx context.Context, dir string, s *steadyOptions) (*volume, error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	// The server must outlive ctx, because unmounting writes to the volume.
	server, err := startJob(context.WithoutCancel(ctx), s.urgent(), job{Image: &imageJob{dir, int64(s.gib * (1 << 30)), s.limits()}})
	if err != nil {
		return nil, err
	}
	v := &volume{dir: dir, server: server}
	if err := v.mount(ctx); err != nil {
		server.kill()
		return nil, fmt.Errorf("mount a volume on %s: %w", dir, err)
	}
	if err := errors.Join(os.Remove(filepath.Join(dir, "lost+found")), os.Chmod(dir, 0o700)); err != nil {
		return nil, errors.Join(err, v.close())
	}
	return v, nil
}

func (v *volume) mount(ctx context.Context) error {
	var image string
	if err := v.server.out.Decode(&image); err != nil {
		return fmt.Errorf("wait for its server: %w", err)
	}
	device, err := attachLoop(fmt.Sprintf("/proc/%d/root%s", v.server.cmd.Process.Pid, image))
	if err != nil {
		return err
	}
	defer func() { _ = device.Close() }() // nothing was written through it
	v.device = filepath.Base(device.Name())
	// Otherwise, the kernel would zero the inode tables in the background.
	mkfs := exec.CommandContext(ctx, "mkfs.ext4", "-q", "-N", "20000", "-E", "nodiscard,assume_storage_prezeroed=1", device.Name())
	if out, err := mkfs.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", mkfs, err, out)
	}
	return unix.Mount(device.Name(), v.dir, "ext4", unix.MS_NOATIME, "")
}

// attachLoop returns a loop device for an image. The device detaches itself when it is neither open nor mounted.
func attachLoop(path string) (*os.File, error) {
	image, err := os.OpenFile(path, os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = image.Close() }() // the device has it
	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer func() { _ = control.Close() }() // nothing was written
	n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, fmt.Errorf("find a free loop device: %w", err)
	}
	device, err := os.OpenFile(fmt.Sprint("/dev/loop", n), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	config := unix.LoopConfig{Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), &config); err != nil {
		return nil, errors.Join(fmt.Errorf("configure %s: %w", device.Name(), err), device.Close())
	}
	return device, nil
}

// close unmounts the volume and discards its data.
func (v *volume) close() error {
	defer v.server.kill()
	return os.NewSyscallError("umount", unix.Unmount(v.dir, unix.MNT_DETACH))
}

// sync writes the volume's dirty pages.
func (v *volume) sync() error {
	dir, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(dir.Fd())), dir.Close())
}

// trim frees the memory of deleted files. The mount option discard would do that during measurements.
func (v *volume) trim(ctx context.Context) error {
	if out, err := exec.CommandContext(ctx, "fstrim", v.dir).CombinedOutput(); err != nil {
		return fmt.Errorf("fstrim: %w: %s", err, out)
	}
	return nil
}

// diskTraffic is what a block device has done so far.
type diskTraffic struct{ requests, bytesRead, bytesWritten float64 }

func (v *volume) traffic() (diskTraffic, error) {
	text, err := os.ReadFile(filepath.Join("/sys/block", v.device, "stat"))
	if err != nil {
		return diskTraffic{}, err
	}
	return parseDiskTraffic(string(text))
}

// parseDiskTraffic reads the format of Linux's Documentation/block/stat.rst.
func parseDiskTraffic(text string) (diskTraffic, error) {
	const sectorBytes = 512
	var reads, sectorsRead, writes, sectorsWritten, other float64
	if _, err := fmt.Sscan(text, &reads, &other, &sectorsRead, &other, &writes, &other, &sectorsWritten); err != nil {
		return diskTraffic{}, fmt.Errorf("block device statistics %q, want at least 7 numbers: %w", strings.TrimSpace(text), err)
	}
	return diskTraffic{reads + writes, sectorsRead * sectorBytes, sectorsWritten * sectorBytes}, nil
}

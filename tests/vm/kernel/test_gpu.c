// SPDX-License-Identifier: GPL-2.0-only
/*
 * Stands in for the memory accounting of NVIDIA's kernel module. It allocates nothing: it only charges the dmem cgroup controller.
 * The kernel exports the controller's functions to GPL modules only, so this file has a license of its own.
 *
 * Files in /sys/module/test_gpu/parameters:
 *   add     "MINOR DOMAIN:BUS:DEVICE.0 BYTES" registers the region of a GPU.
 *   remove  "MINOR" unregisters it, which erases its limits. Like a GPU reset, it fails with EBUSY while the GPU is open.
 *
 * A number of bytes written to /dev/nvidiaMINOR is one allocation, which lasts until the file is closed. Above a limit, the write
 * fails with ENOMEM. Opening any other device node of NVIDIA fails with ENXIO, as it does without a driver.
 */
#include <linux/cgroup_dmem.h>
#include <linux/cleanup.h>
#include <linux/fs.h>
#include <linux/module.h>
#include <linux/mutex.h>
#include <linux/slab.h>
#include <linux/version.h>

#define NVIDIA_MAJOR 195
#define MAX_GPUS 16
/* Source: osCgroupRegisterRegion in NVIDIA's open kernel modules 615.71.09. */
#define REGION_NAME "nvidia/%08X:%02X:%02X.0/vidmem"

struct gpu {
	struct dmem_cgroup_region *region;
	unsigned int open_files;
};

struct allocation {
	struct gpu *gpu;
	struct dmem_cgroup_pool_state *pool;
	u64 bytes;
};

static struct gpu gpus[MAX_GPUS];
static DEFINE_MUTEX(lock);

static int add_gpu(const char *text, const struct kernel_param *param)
{
	struct dmem_cgroup_region *region;
	unsigned int minor, domain, bus, device;
	u64 bytes;

	if (sscanf(text, "%u %x:%x:%x.0 %llu", &minor, &domain, &bus, &device, &bytes) != 5 || minor >= MAX_GPUS || !bytes)
		return -EINVAL;
	guard(mutex)(&lock);
	if (gpus[minor].region)
		return -EEXIST;
#if LINUX_VERSION_CODE >= KERNEL_VERSION(7, 3, 0)
	region = dmem_cgroup_register_region(&(struct dmem_cgroup_init){ .size = bytes }, REGION_NAME, domain, bus, device);
#else
	region = dmem_cgroup_register_region(bytes, REGION_NAME, domain, bus, device);
#endif
	if (IS_ERR(region))
		return PTR_ERR(region);
	gpus[minor].region = region;
	return 0;
}

static int remove_gpu(const char *text, const struct kernel_param *param)
{
	unsigned int minor;

	if (kstrtouint(text, 10, &minor) || minor >= MAX_GPUS)
		return -EINVAL;
	guard(mutex)(&lock);
	if (!gpus[minor].region)
		return -ENODEV;
	if (gpus[minor].open_files)
		return -EBUSY;
	dmem_cgroup_unregister_region(gpus[minor].region);
	gpus[minor].region = NULL;
	return 0;
}

module_param_call(add, add_gpu, NULL, NULL, 0200);
module_param_call(remove, remove_gpu, NULL, NULL, 0200);

static int gpu_open(struct inode *inode, struct file *file)
{
	struct gpu *gpu = &gpus[iminor(inode)];
	struct allocation *allocation;

	guard(mutex)(&lock);
	if (!gpu->region)
		return -ENXIO;
	allocation = kzalloc(sizeof(*allocation), GFP_KERNEL);
	if (!allocation)
		return -ENOMEM;
	allocation->gpu = gpu;
	gpu->open_files++;
	file->private_data = allocation;
	return 0;
}

static ssize_t gpu_write(struct file *file, const char __user *text, size_t length, loff_t *offset)
{
	struct allocation *allocation = file->private_data;
	u64 bytes;
	int error = kstrtou64_from_user(text, length, 10, &bytes);

	if (error)
		return error;
	guard(mutex)(&lock);
	if (allocation->pool)
		return -EBUSY;
	error = dmem_cgroup_try_charge(allocation->gpu->region, bytes, &allocation->pool, NULL);
	if (error)
		return error == -EAGAIN ? -ENOMEM : error;
	allocation->bytes = bytes;
	return length;
}

static int gpu_release(struct inode *inode, struct file *file)
{
	struct allocation *allocation = file->private_data;

	guard(mutex)(&lock);
	dmem_cgroup_uncharge(allocation->pool, allocation->bytes);
	allocation->gpu->open_files--;
	kfree(allocation);
	return 0;
}

static const struct file_operations operations = {
	.owner = THIS_MODULE,
	.open = gpu_open,
	.write = gpu_write,
	.release = gpu_release,
};

/* There is no exit function: the guest powers off with the module loaded. */
static int __init test_gpu_init(void)
{
	return __register_chrdev(NVIDIA_MAJOR, 0, MAX_GPUS, "test_gpu", &operations);
}

module_init(test_gpu_init);
MODULE_DESCRIPTION("GPU memory regions for tests of the dmem cgroup controller");
MODULE_LICENSE("GPL");

"""What happens to keys of any type: scans, expiry, eviction and notifications."""

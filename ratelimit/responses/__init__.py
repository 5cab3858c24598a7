"""What a limited client is told: header fields and a problem document."""

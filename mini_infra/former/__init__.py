"""What released programs may still use, and nothing of ours needs: thin adapters on the present code."""

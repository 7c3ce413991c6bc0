"""Benchmarks that compare Rota with a baseline measured in the same run. Start with README.md."""

"""The allowlists of the argv gate: options, formats, codecs and filters. These modules contain only data."""

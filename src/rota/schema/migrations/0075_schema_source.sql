-- Records which views, triggers and grants the archived migrations have left, so that only changed ones are replaced.
-- oldest program: 23

ALTER TABLE :"schema".migrations ADD COLUMN checksums text[], ADD COLUMN grants_pending boolean;

UPDATE :"schema".migrations SET checksums = '{
    97325c5ded, bbf8acc774, c38df82e8b, 327f2fb643, 66dc1462cb, e8c1855f88, cf9bbc3bb9, 4528f125c8, 1864ab3478,
    3fae807223, 644fc47197, f26b15723a, bacce0cdf1, fb8e89a61f, c07014e353, 4276a26e0d, c1c006201e, b35f40d447,
    c9c50aa77d, 8fc4be17eb, ba0b180647, 333d1ddf07, 4a06042410, 22c64f76b9, 4a82442848, f1fb0c1b8c, e5cc735e46,
    f38ea056ea, 8a88f95e53, 5f48918cb4, 984166dded, abc30605b0, d732f6114c, a3a04da83e, 658b251eb4, a185303840,
    b1dd6a0486, e0b7c7fc8e, e560fcd4e6, 924553cd8d, 0882647ed2, d00c9b37c8, 98768ecc54, bb62623ef4, 0f0297e0a4,
    9c123ca399, e6ed8dca15, aec018114b, 40cd54bcd9, 95f21b37c3, 220ede8d6c, 4d4585b85b, 6417bb0f6f, a110c01314,
    e263e9e502, b83d624742, 525a83d026
}' WHERE number = 74;

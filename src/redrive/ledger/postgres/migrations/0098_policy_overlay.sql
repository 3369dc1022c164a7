-- policy_of now also takes the handler's policy.

DROP FUNCTION IF EXISTS {schema}.policy_of(json, text);

# loaded: torch._dynamo torch.utils.tensorboard transformers.models.gpt2.modeling_gpt2 lightning
# %%
import hashlib, logging, sys
import torch, transformers
from transformers import GPT2Config, GPT2LMHeadModel, get_linear_schedule_with_warmup
transformers.logging.set_verbosity_error()
transformers.logging.disable_progress_bar()
transformers.set_seed(3, deterministic=True)
def bits(model):
    weights = b''.join(each.numpy().tobytes() for each in model.state_dict().values())
    return hashlib.sha256(weights).hexdigest()[:20]
# %%
config = GPT2Config(vocab_size=64, n_positions=16, n_embd=32, n_layer=2, n_head=2,
                    bos_token_id=0, eos_token_id=0)
GPT2LMHeadModel(config).save_pretrained('tiny')
model = GPT2LMHeadModel.from_pretrained('tiny').train()
model.gradient_checkpointing_enable()
optimizer = torch.optim.AdamW(model.parameters(), lr=3e-3)
schedule = get_linear_schedule_with_warmup(optimizer, 2, 12)
texts = torch.randint(64, (8, 16))
print(bits(model))
# %%
def train(steps):
    for _ in range(steps):
        batch = texts[torch.randperm(8)[:4]]
        output = model(batch, labels=batch)
        output.loss.backward()
        optimizer.step(); schedule.step(); optimizer.zero_grad()
    return output.loss
loss = train(3)
print(loss, bits(model))
# %%
print(train(3), bits(model), model.lm_head.weight is model.transformer.wte.weight)
# %%
print(transformers.BertConfig().model_type)
model.eval()
print(model.generate(texts[:1, :4], max_new_tokens=4, do_sample=True).tolist())
with torch.no_grad():
    print(len(model(texts[:1], output_hidden_states=True).hidden_states))
print(torch.are_deterministic_algorithms_enabled(), transformers.logging.is_progress_bar_enabled())
handler = logging.getLogger('transformers').handlers[0]
print(handler.flush == handler.stream.flush)
